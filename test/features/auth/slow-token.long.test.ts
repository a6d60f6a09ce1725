import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

const EVENT = { namespace: '/a' };
const connectTimeoutMs = 1500;

test(
  'a token function may take longer than the connect timeout',
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    const { ca, identity } = cluster.key;
    const { secret } = await cluster.client({ ca, identity }).access.createKey('app', [{ actions: ['append'] }]);
    const late = sleep(connectTimeoutMs + 500);
    let calls = 0;
    const token = (): Promise<string> => {
      calls++;
      return late.then(() => secret);
    };
    const failing = (): Promise<string> => late.then(() => Promise.reject(new Error('no issuer')));
    const hanging = (): Promise<string> => new Promise(() => undefined);
    const [receipt] = await Promise.all([
      cluster.client({ ca, connectTimeoutMs, token }).append([EVENT]),
      assert.rejects(cluster.client({ ca, connectTimeoutMs, token: failing }).produce(EVENT), {
        code: 'UNAUTHENTICATED',
        message: /no issuer/,
      }),
      assert.rejects(cluster.client({ ca, connectTimeoutMs, timeoutMs: 3000, token: hanging }).produce(EVENT), {
        code: 'UNAUTHENTICATED',
        message: /token: the function/,
      }),
    ]);
    assert.deepEqual([receipt.count, calls], [1, 1]);
  }),
);
