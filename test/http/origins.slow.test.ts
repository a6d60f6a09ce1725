/** Tests cross-origin requests from browsers (CORS). */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterEach, describe, it } from 'node:test';
import { FlotillaError, unrestricted } from '../../src/base/index.ts';
import { apiRoutes } from '../../src/http/routes/api-routes.ts';
import { HttpApis } from '../support/clients/http-api.ts';
import { samplePath } from '../support/clients/http-operations.ts';
import { stubService } from '../support/fakes/untouchable.ts';

const apis = new HttpApis();
afterEach(() => apis.close());

const SHOP = 'https://shop.example';
const authenticate = (authorization: string | undefined) => {
  if (authorization === 'Bearer k') return unrestricted('k');
  throw new FlotillaError('UNAUTHENTICATED', 'who is it?');
};
/** Sends the preflight request for an append. */
const asking = (url: string, origin: string): Promise<Response> => {
  const method = { 'access-control-request-method': 'POST' };
  const headers = { ...method, 'access-control-request-headers': 'authorization,ce-id,content-type' };
  return fetch(url, { method: 'OPTIONS', headers: { origin, ...headers } });
};

describe('cross-origin requests', () => {
  it('an allowed origin passes the preflight without credentials and may read every response', async () => {
    const url = `http://${await apis.serve({ streams: {} }, authenticate, [SHOP])}/v1/streams/s/events`;
    const asked = await asking(url, SHOP);
    assert.equal(asked.status, 204);
    assert.equal(asked.headers.get('access-control-allow-origin'), SHOP);
    assert.equal(asked.headers.get('access-control-allow-headers'), 'authorization,ce-id,content-type');
    assert.match(asked.headers.get('access-control-allow-methods') ?? '', /\bPOST\b.*\bPATCH\b.*\bDELETE\b/);
    // Error responses must be readable too.
    for (const [path, status] of [
      [url, 401],
      [`${url}/nowhere/at/all`, 404],
    ] as const) {
      const answer = await fetch(path, { headers: { origin: SHOP } });
      assert.deepEqual([answer.status, answer.headers.get('access-control-allow-origin')], [status, SHOP]);
      assert.equal(answer.headers.get('access-control-expose-headers'), 'Retry-After');
      assert.equal(answer.headers.get('access-control-allow-credentials'), null);
    }
  });

  it('sends no CORS headers to an origin that is not on the allowlist, even if the list is empty', async () => {
    for (const [named, origin] of [
      [[SHOP], 'https://evil.example'],
      [[SHOP], `${SHOP}.evil.example`],
      [[SHOP], 'null'],
      [[], SHOP],
      [[], ''],
    ] as const) {
      const url = `http://${await apis.serve({}, undefined, named)}/v1/streams/s/events`;
      for (const answer of [await asking(url, origin), await fetch(url, { headers: { origin } })]) {
        assert.ok(answer.status >= 400);
        assert.deepEqual(
          [...answer.headers.keys()].filter((name) => name.startsWith('access-control')),
          [],
        );
      }
    }
  });
});

const ROUTES = apiRoutes(stubService());
const WRITES = ROUTES.filter(({ method }) => method !== 'GET');

/**
 * Sends a request and returns the name of the header that caused a 403, or `accepted`. Unlike `fetch`, this can set
 * `Host`.
 */
async function verdict(address: string, method: string, path: string, headers: OutgoingHttpHeaders): Promise<string> {
  const sent = request(`http://${address}${samplePath(path)}`, { method, headers, agent: false }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const body = await text(response);
  return (response.statusCode === 403 && /"detail":"(origin|host):/.exec(body)?.[1]) || 'accepted';
}

describe('every route', () => {
  it('rejects a write from a foreign origin, and audits it', async () => {
    const address = await apis.serve({}, undefined, [SHOP]);
    const foreign = ['https://other.example', `${SHOP}:8443`, 'null', '', 'http://127.0.0.1:1', `ftp://${address}`];
    assert.ok(WRITES.length > 20);
    for (const { method, path, operation } of WRITES)
      for (const origin of foreign) {
        assert.equal(await verdict(address, method, path, { origin }), 'origin', `${method} ${path} from ${origin}`);
        assert.deepEqual(apis.answered.splice(0), [[`/flotilla.v1.${operation?.call}`, 'PERMISSION_DENIED']]);
      }
  });

  it('accepts a write from a non-browser client, the console, an allowed origin and a reverse proxy', async () => {
    const address = await apis.serve({}, undefined, [SHOP]);
    for (const { method, path } of WRITES)
      for (const headers of [
        {},
        { origin: `http://${address}` },
        { origin: SHOP, 'sec-fetch-site': 'cross-site' },
        { origin: 'https://proxy', host: 'Proxy:443' },
        { origin: 'https://proxy.example:8443', 'x-forwarded-host': 'proxy.example:8443, inner.example' },
        { origin: 'https://proxy.example', 'sec-fetch-site': 'same-origin' },
      ])
        assert.equal(await verdict(address, method, path, headers), 'accepted', `${path} ${JSON.stringify(headers)}`);
  });

  it('accepts the names by which a container reaches its host', async () => {
    const address = await apis.serve({});
    for (const host of ['host.docker.internal:4000', 'host.containers.internal'])
      assert.equal(await verdict(address, 'GET', '/readyz', { host }), 'accepted', host);
    assert.equal(await verdict(address, 'GET', '/readyz', { host: 'host.docker.internal.example' }), 'host');
  });

  it('rejects a foreign Host, except for the liveness probes', async () => {
    const address = await apis.serve({});
    const rebound = { host: 'other.example', origin: 'http://other.example', 'sec-fetch-site': 'same-origin' };
    const probes = ['/metrics', '/readyz'].map((path) => ({ method: 'GET', path }));
    for (const { method, path } of [...ROUTES, ...probes])
      assert.equal(await verdict(address, method, path, rebound), 'host', `${method} ${path}`);
    for (const path of ['/livez', '/healthz']) assert.equal(await verdict(address, 'GET', path, rebound), 'accepted');
    for (const { path } of probes) assert.equal(await verdict(address, 'GET', path, {}), 'accepted');
  });
});
