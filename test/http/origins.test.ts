/** Pages of other servers, as browsers let them call (CORS). */
import assert from 'node:assert/strict';
import { afterEach, describe, it } from 'node:test';
import { FlotillaError, unrestricted } from '../../src/base/index.js';
import { HttpApis } from '../support/clients/http-api.js';

const apis = new HttpApis();
afterEach(() => apis.close());

const SHOP = 'https://shop.example';
const authenticate = (authorization: string | undefined) => {
  if (authorization === 'Bearer k') return unrestricted('k');
  throw new FlotillaError('UNAUTHENTICATED', 'who is it?');
};
/** A preflight, for an append. */
const asking = (url: string, origin: string): Promise<Response> => {
  const method = { 'access-control-request-method': 'POST' };
  const headers = { ...method, 'access-control-request-headers': 'authorization,ce-id,content-type' };
  return fetch(url, { method: 'OPTIONS', headers: { origin, ...headers } });
};

describe('pages of other servers', () => {
  it('a named one is told beforehand that it may call, without a credential, and may read each answer', async () => {
    const url = `http://${await apis.serve({ streams: {} }, authenticate, [SHOP])}/v1/streams/s/events`;
    const asked = await asking(url, SHOP);
    assert.equal(asked.status, 204);
    assert.equal(asked.headers.get('access-control-allow-origin'), SHOP);
    assert.equal(asked.headers.get('access-control-allow-headers'), 'authorization,ce-id,content-type');
    assert.match(asked.headers.get('access-control-allow-methods') ?? '', /\bPOST\b.*\bPATCH\b.*\bDELETE\b/);
    // Answers that refuse are read, too.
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

  it('all others are told nothing, and so is everybody where none is named', async () => {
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
