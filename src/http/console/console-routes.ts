import { readFile } from 'node:fs/promises';
import { FlotillaError } from '../../base/index.ts';
import { packageFile } from '../../grpc-transport/server.ts';
import type { Route, RouteResponse } from '../routes/route.ts';

const FONT_TYPE = 'font/woff2';

/** Content types of the files that the build writes to dist/console. Nothing else is served from there. */
const ASSETS = {
  'main.js': 'text/javascript; charset=utf-8',
  'main.css': 'text/css; charset=utf-8',
  'logo.svg': 'image/svg+xml',
  'geist-latin-wght-normal.woff2': FONT_TYPE,
  'geist-mono-latin-wght-normal.woff2': FONT_TYPE,
};

const HEADERS = {
  'Content-Security-Policy': [
    "default-src 'none'",
    ...['script', 'style', 'font', 'img', 'connect'].map((kind) => `${kind}-src 'self'`),
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    // Require Trusted Types and allow no policy, so that the browser rejects every attempt to parse a string as HTML.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; '),
  'X-Frame-Options': 'DENY',
  'Referrer-Policy': 'no-referrer',
};

/** The web console's static files. They contain no cluster data, so they need no credential. */
export function consoleRoutes(): Route[] {
  return [
    fileRoute('/', 'index.html', 'text/html; charset=utf-8'),
    ...Object.entries(ASSETS).map(([name, contentType]) => fileRoute(`/console/${name}`, name, contentType)),
  ];
}

function fileRoute(path: string, name: string, contentType: string): Route {
  let cached: RouteResponse | undefined;
  const run = async (): Promise<RouteResponse> => {
    cached ??= await load(name, contentType);
    return cached;
  };
  return { method: 'GET', path, run };
}

async function load(name: string, contentType: string): Promise<RouteResponse> {
  try {
    const bytes = await readFile(packageFile(`dist/console/${name}`));
    const body: RouteResponse['body'] = contentType === FONT_TYPE ? async (send) => send(bytes) : bytes.toString();
    return { status: 200, contentType, headers: HEADERS, body };
  } catch (cause) {
    // This also catches the assertion in `packageFile` that the file exists, which would otherwise stop the node.
    throw new FlotillaError('NOT_FOUND', `cannot read the console's ${name}; rebuild or reinstall Flotilla`, { cause });
  }
}
