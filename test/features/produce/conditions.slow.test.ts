import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { outputOf } from '../../support/docs.ts';
import { FUTURE_ID } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';

const NAMES = 200;

/** Tries to claim a name and returns whether it won. Exactly one rival must win, regardless of retries. */
async function claim(client: FlotillaClient, name: string, rival: number): Promise<boolean> {
  const namespace = `/users/${name}`;
  try {
    await client.append([{ namespace, data: String(rival) }], { expectNone: namespace });
    return true;
  } catch (error) {
    assert.ok(error instanceof Error && 'code' in error && error.code === 'CONDITION_FAILED', String(error));
    return false;
  }
}

test(
  'expectLast and expectNone guard appends, and the CLI supports conditions',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const namespace = '/orders/7';
    const first = await client.append([{ namespace }], { expectLast: { namespace, id: null } });
    const second = await client.append([{ namespace }], { expectLast: { namespace, id: first.id } });
    const stale = client.append([{ namespace }], { expectLast: { namespace, id: first.id } });
    await assert.rejects(stale, { code: 'CONDITION_FAILED', message: new RegExp(`event ${second.id} in /orders/7 `) });
    const named = await client.openProducer('orders');
    await assert.rejects(named.append([{ namespace }], { expectNone: '/orders/**' }), { code: 'CONDITION_FAILED' });
    const third = await named.append([{ namespace }], { expectNone: '/orders/**', after: second.id });
    assert.equal(named.lastSequence, 1);

    const node = cluster.node(1);
    const produce = (...args: string[]) =>
      flotilla(['-H', node.address, 'produce', '-n', namespace, '-d', 'x', ...args]);
    const refused = await produce('--if-none', '/none', '--if-none', '/orders/*');
    assert.deepEqual([refused.code, refused.stdout], [5, '']);
    assert.match(refused.stderr, new RegExp(`event ${third.id} in /orders/7 violates a condition.*CONDITION_FAILED`));
    assert.equal((await produce('--if-none', '/orders/*', '--after', third.id)).code, 0);
    assert.match((await produce('--after', third.id)).stderr, /--after.*requires --if-none/);
  }),
);

test(
  'each of many concurrent conditional appends gets its own result',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const taken = await client.append([{ namespace: '/users/7' }, { namespace: '/users/150' }]);
    const outcomes = await Promise.allSettled(
      Array.from({ length: NAMES }, (_, at) => {
        const namespace = `/users/${at}`;
        return client.append([{ namespace }], { expectNone: namespace, after: at === 99 ? FUTURE_ID : undefined });
      }),
    );
    const refusals = outcomes.flatMap((each, at) => (each.status === 'rejected' ? `${at}: ${each.reason}` : []));
    assert.equal(refusals.length, 3, refusals.join('\n'));
    assert.match(refusals[0] ?? '', new RegExp(`^7: .*event ${taken.firstId} in /users/7 violates`));
    assert.match(refusals[1] ?? '', /^99: .*conditions\[0\]\.after: event .* is past the end/);
    assert.match(refusals[2] ?? '', new RegExp(`^150: .*event ${taken.lastId} in /users/150 violates`));
    const stored = new Map((await cluster.equalDumps()).map(({ id, namespace }) => [id, namespace]));
    assert.equal(stored.size, 2 + NAMES - refusals.length);
    for (const [at, each] of outcomes.entries())
      if (each.status === 'fulfilled') assert.equal(stored.get(each.value.id), `/users/${at}`);
  }),
);

test(
  'a failed condition does not consume the rate limit of the other calls in its batch',
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    const { ca, identity } = cluster.key;
    const admin = cluster.client({ ca, identity });
    await admin.produce({ namespace: '/users/7' });
    const { secret } = await admin.access.createKey('shop', [{ actions: ['append', 'read'] }], {
      rateLimits: ['append=110/h'],
    });
    const client = cluster.client({ ca, apiKey: secret });
    const won = await Promise.all(Array.from({ length: 100 }, (_, at) => claim(client, String(at), 0)));
    assert.equal(won.filter(Boolean).length, 99);
  }),
);

test(
  'the example in docs/guides/producing.md#conditional-appends runs as documented',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const output = await outputOf('guides/producing.md#conditional-appends', 'new FlotillaClient', cluster.node(1));
    assert.equal(output, "[ 'fulfilled', 'rejected' ]\n");
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ namespace }) => namespace),
      ['/users/ann', '/orders/7', '/orders/7', '/seats/typescript/ann'],
    );
  }),
);
