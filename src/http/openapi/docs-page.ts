import { readFile } from 'node:fs/promises';
import { packageFile } from '../../grpc-transport/server.ts';
import type { Route, RouteResponse } from '../routes/route.ts';

/** The API reference page. It needs only one script and sends requests only to this server. */
const PAGE = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Flotilla over HTTP</title>
<script type="module" src="docs.js"></script>
</head>
<body>
<rapi-doc spec-url="openapi.json" color-scheme="system" render-style="focused" show-header="false"
  allow-server-selection="false" nav-item-overflow="wrap"></rapi-doc>
</body>
</html>
`;

/** RapiDoc resolves a relative server URL against the origin, which would lose the path prefix of a proxy. */
const SELECT_SERVER = `for (const name of ['server-url', 'default-api-server'])
  document.querySelector('rapi-doc').setAttribute(name, new URL('..', location.href).href.slice(0, -1));
`;

/** Allows only scripts from this server. RapiDoc's elements need inline styles. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "connect-src 'self'",
  "style-src 'unsafe-inline'",
  'img-src data:',
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join('; ');

/** The interactive HTTP API reference and the gRPC reference. Neither loads external resources. */
export function docsRoutes(): Route[] {
  const page = (body: string): RouteResponse => ({
    status: 200,
    contentType: 'text/html; charset=utf-8',
    headers: { 'Content-Security-Policy': POLICY },
    body,
  });
  const script = async (): Promise<RouteResponse> => ({
    status: 200,
    contentType: 'text/javascript; charset=utf-8',
    body: SELECT_SERVER + (await readFile(packageFile('dist/rapidoc/rapidoc-min.js'), 'utf8')),
  });
  const protocol = async (): Promise<RouteResponse> =>
    page(await readFile(packageFile('proto/reference.html'), 'utf8'));
  return [
    { method: 'GET', path: '/v1/docs', run: async () => page(PAGE) },
    { method: 'GET', path: '/v1/protocol', run: protocol },
    { method: 'GET', path: '/v1/docs.js', run: script },
  ];
}
