import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClientOptions, FlotillaClient, Grant } from '../../../src/client/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

type Connect = (options: ClientOptions) => FlotillaClient;

/** Expiry is rounded down to a whole second, so these tokens last between two and three seconds. */
const LIFETIME_MS = 3000;
const ALL: Grant[] = [{ actions: ['append', 'read', 'consume'] }];

const CASES: Record<string, (connect: Connect, admin: FlotillaClient, issuer: FlotillaClient) => Promise<void>> = {
  async 'a job that outlives its token runs once'(connect, admin, { access }) {
    const first = await access.createToken({ lifetimeMs: 2 * LIFETIME_MS });
    const tokens = [first.token, (await access.createToken()).token];
    const client = connect({ token: async () => tokens.shift() ?? '' });
    await client.produce({ namespace: '/job' });
    for await (const delivery of client.group('jobs', { glob: '/job' }).deliveries()) {
      await until('the first token has expired', () => Date.now() > first.expiresMs + 200);
      await delivery.acknowledge();
      break;
    }
    const { acknowledged, redelivered } = await admin.group('jobs').info();
    assert.deepEqual({ acknowledged, redelivered }, { acknowledged: 1, redelivered: 0 });
  },

  async 'producers and tails recover if the callback fails until the token has expired'(connect, _, { access }) {
    const first = await access.createToken({ lifetimeMs: LIFETIME_MS });
    let calls = 0;
    const token = async (): Promise<string> => {
      if (calls++ === 0) return first.token;
      if (Date.now() < first.expiresMs + 200) throw new Error('the issuer is down');
      return (await access.createToken()).token;
    };
    const client = connect({ token });
    const tail = client.tail({ glob: '/steady' });
    while (Date.now() < first.expiresMs + 1000) {
      const { id } = await client.produce({ namespace: '/steady' });
      assert.equal((await tail.next()).value?.id, id);
    }
    const { id } = await client.produce({ namespace: '/steady' });
    assert.equal((await tail.next()).value?.id, id);
    await tail.return();
  },

  async 'a narrower token does not extend an open call'(connect, _, { access }) {
    const narrow = await access.createToken({ permissions: [{ actions: ['append'] }] });
    const tokens = [(await access.createToken({ lifetimeMs: LIFETIME_MS })).token];
    const client = connect({ token: () => tokens.pop() ?? narrow.token });
    await assert.rejects(client.tail({ glob: '/never' }).next(), { code: 'PERMISSION_DENIED' });
  },

  async 'concurrent calls share one token, and replace a revoked one'(connect, admin, { access }) {
    const { secret } = await admin.access.createKey('revoked', ALL);
    const tokens = [secret, (await access.createToken()).token];
    let calls = 0;
    const client = connect({ token: async () => `${tokens[calls++]}\n` });
    const useAll = () => Promise.all([client.stream(), client.produce({ namespace: '/a' }), client.groups()]);
    await useAll();
    assert.equal(calls, 1);
    await admin.access.revokeKey('revoked');
    await useAll();
    assert.equal(calls, 2);
  },

  async 'a token for some namespaces lists and cancels only their scheduled events'(connect, admin, { access }) {
    const events = ['/other/1', '/mine/1'].map((namespace) => ({ namespace, delayMs: 3_600_000 }));
    const [other = '', mine = ''] = (await admin.append(events)).ids();
    const permissions: Grant[] = [{ actions: ['append', 'read'], namespaces: ['/mine/**'] }];
    const client = connect({ token: async () => (await access.createToken({ permissions })).token });
    assert.equal((await client.scheduled().next()).value?.id, mine);
    await assert.rejects(client.cancelScheduled(other), { code: 'NOT_FOUND' });
    await client.cancelScheduled(mine);
    assert.equal((await client.scheduled().next()).done, true);
  },

  async 'a callback that never returns a valid token fails the call'(connect) {
    const cases: [() => Promise<string>, RegExp][] = [
      [() => Promise.reject(new Error('no issuer')), /the function failed: no issuer/],
      [async () => ({ token: 'x' }) as unknown as string, /must return the token/],
      [async () => 'a.b.c', /not valid for this cluster/],
    ];
    for (const [token, message] of cases) {
      const expected = { code: 'UNAUTHENTICATED', message };
      await assert.rejects(connect({ token }).produce({ namespace: '/a' }), expected);
      await assert.rejects(connect({ token }).tail().next(), expected);
      await assert.rejects(connect({ token }).group('g').create(), expected);
    }
  },
};

test(
  'a client obtains and renews its tokens through a callback',
  { concurrency: true },
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster, context) => {
    const { ca, identity } = cluster.key;
    const connect: Connect = (options) => cluster.client({ ca, ...options });
    const admin = connect({ identity });
    const issuer = connect({ apiKey: (await admin.access.createKey('issuer', ALL)).secret });
    await Promise.all(
      Object.entries(CASES).map(([title, run]) => context.test(title, () => run(connect, admin, issuer))),
    );
  }),
);
