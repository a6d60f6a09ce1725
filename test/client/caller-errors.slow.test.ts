import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents, FlotillaClient } from '../../src/client/index.ts';
import { withTestCluster } from '../support/in-memory.ts';

test(
  'the stack of a failed append names its caller',
  withTestCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.connect();
    const events = [{ namespace: '/users/ann' }];
    await client.append(events);
    for (const sender of [client, client.typed(defineEvents({ '/users/{id}': {} })), await client.openProducer('a')])
      for (const signal of [undefined, new AbortController().signal]) {
        const registerUser = async () => void (await sender.append(events, { expectNone: '/users/ann', signal }));
        await assert.rejects(registerUser(), { code: 'CONDITION_FAILED', stack: /^FlotillaError: .*registerUser/s });
      }

    const missing = cluster.connect({ stream: 'missing' });
    const firstCaller = async () => void (await missing.append(events));
    const secondCaller = async () => void (await missing.append(events));
    await Promise.all([
      assert.rejects(firstCaller(), { code: 'NOT_FOUND', stack: /firstCaller/ }),
      assert.rejects(secondCaller(), { code: 'NOT_FOUND', stack: /secondCaller/ }),
    ]);
  }),
);

test('a connection string is refused anywhere but in url', () => {
  const url = 'flotilla://127.0.0.1:1/orders';
  const keyed = ['connectionString', 'uri', 'URL', 'dsn'].map((key) => ({ [key]: url }));
  for (const options of [...keyed, { uri: new URL(url) }, { connectionString: '127.0.0.1:1' }, new URL(url), url])
    assert.throws(() => new FlotillaClient(options), { code: 'INVALID_ARGUMENT', message: /mean "url"|\{ url:/ });
});
