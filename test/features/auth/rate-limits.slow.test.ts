import assert from 'node:assert/strict';
import { request } from 'node:https';
import { test } from 'node:test';
import { ACTIONS } from '../../../src/base/index.ts';
import type { ClientOptions, FlotillaClient, Grant } from '../../../src/client/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';

const EVERYTHING: Grant = { actions: ACTIONS };

const events = (count: number): { readonly namespace: string }[] =>
  Array.from({ length: count }, () => ({ namespace: '/a' }));

const EVENTS = '/v1/streams/default/events';

test('enforces the rate limits of the node and of API keys', async (context) => {
  const limits = ['append=20/s,200/h:global', 'read=3/h', 'admin=12/h'];
  const args = limits.flatMap((limit) => ['--rate-limit', limit]);
  const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true, args });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const client = (options: ClientOptions): FlotillaClient => cluster.client({ ca, timeoutMs: 5_000, ...options });
  const { access } = client({ identity });
  const keyWith = async (name: string, ...rateLimits: readonly string[]): Promise<string> =>
    (await access.createKey(name, [EVERYTHING], { rateLimits })).secret;
  const reader = await keyWith('ann');
  const ann = client({ apiKey: reader });
  /** Sends an HTTP request and returns the status, the Retry-After header and the body. */
  const call = (
    apiKey: string,
    method: string,
    path: string,
    body = '',
  ): Promise<{ status: number; after: string; text: string }> =>
    new Promise((resolve, reject) => {
      const headers = { authorization: `Bearer ${apiKey}`, 'content-type': 'application/json' };
      const url = `https://127.0.0.1:${cluster.node(1).port + 1000}${path}`;
      const sent = request(url, { method, ca, headers, servername: 'localhost', agent: false }, (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (piece: string) => {
          text += piece;
        });
        response.on('end', () => {
          const after = String(response.headers['retry-after']);
          resolve({ status: response.statusCode ?? 0, after, text });
        });
      });
      sent.on('error', reject).end(body);
    });

  await context.test('a producer over its limit backs off automatically and loses nothing', async () => {
    const beginMs = performance.now();
    const calls = [ann.append(events(20))];
    await calls[0];
    for (const count of [15, 10, 5]) {
      calls.push(ann.append(events(count)));
      // Sends each append in a separate batch.
      await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
    }
    const ids = (await Promise.all(calls)).flatMap((receipt) => receipt.ids());
    const tookMs = performance.now() - beginMs;
    assert.deepEqual([ids.length, ids], [50, ids.toSorted()]);
    assert.ok(tookMs >= 1_400, `50 events at 20 per second with a burst of 20 took ${tookMs} ms`);
  });

  await context.test(
    'a gRPC error names the limit, and the call fails immediately if the wait exceeds its timeout',
    async () => {
      for (let read = 0; read < 3; read++) await ann.get('1.1').catch(() => undefined);
      await assert.rejects(ann.get('1.1'), ({ code, message, retryAfterMs }) => {
        assert.equal(code, 'TOO_MANY_REQUESTS');
        assert.match(
          message,
          new RegExp(
            '^API key ann exceeded the rate limit read=3/h on this node; ' +
              'nothing was done: try again in 1[12]\\d\\d\\.\\d s$',
          ),
        );
        return retryAfterMs > 1_100_000 && retryAfterMs <= 1_200_000;
      });
    },
  );

  await context.test(
    'an API key can have its own limits, also over HTTP, and global limits cover all callers',
    async () => {
      const shop = await keyWith('shop', 'append=2/m', 'read=600/m');
      assert.deepEqual(
        (await access.keys()).map(({ name, rateLimits }) => [name, rateLimits]),
        [
          ['ann', []],
          ['shop', ['append=2/m', 'read=600/m']],
        ],
      );
      const append = (): ReturnType<typeof call> => call(shop, 'POST', EVENTS, JSON.stringify(events(1)));
      assert.deepEqual([(await append()).status, (await append()).status], [201, 201]);
      const refused = await append();
      assert.equal(refused.status, 429);
      assert.ok(Number(refused.after) > 0 && Number(refused.after) <= 30, refused.after);
      assert.match(
        refused.text,
        /"code":"TOO_MANY_REQUESTS","detail":"API key shop exceeded the rate limit append=2\/m/,
      );
      for (let read = 0; read < 5; read++) assert.equal((await call(shop, 'GET', EVENTS)).status, 200);
      const bulk = client({ apiKey: await keyWith('bulk', 'append=1000/s') });
      await bulk.append(events(140));
      await assert.rejects(bulk.append(events(20)), {
        message: /all callers together exceeded the rate limit append=200\/h:global/,
      });
    },
  );

  await context.test('a call that is authorized twice counts once', async () => {
    // Four admin calls so far: three key creations and one list.
    for (let left = 12 - 4; left > 0; left--) await assert.rejects(access.revokeKey('nobody'), { code: 'NOT_FOUND' });
    await assert.rejects(access.keys(), { code: 'TOO_MANY_REQUESTS', message: /the cluster key .* admin=12\/h/ });
    await assert.rejects(access.createKey('x', [EVERYTHING], { rateLimits: ['append=1/s:global'] }), {
      code: 'TOO_MANY_REQUESTS',
    });
  });

  await context.test('the metrics count rate-limited calls by action', async () => {
    const { text } = await call(reader, 'GET', '/metrics');
    assert.match(text, /flotilla_rate_limited_total\{action="read"\} 1\n/);
  });
});
