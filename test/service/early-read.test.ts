import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import type { ReadPart } from '../../src/service/read/read-request.ts';
import { ReadResources } from '../../src/service/read/read-resources.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';
import { readWith } from './read-fixture.ts';

const filter = { globs: ['/orders/*/paid'] };
const REQUESTS = { all: {}, page: { limit: 5 }, last: { last: 5 }, backwards: { backwards: true, limit: 5 } };

async function pay(cluster: TestCluster, actor: number): Promise<void> {
  const body = packBody([{ namespace: `/orders/${actor}/paid`, data: Buffer.from('7') }]);
  await Promise.all([cluster.stream(actor).submit(body), cluster.settle()]);
}

/** Node 1 has one event and an open index, and still takes itself for the leader. */
async function withIsolatedLeader(): Promise<TestCluster> {
  const cluster = new TestCluster({ founders: [1, 2, 3] });
  await cluster.elect(1);
  await pay(cluster, 1);
  await Promise.all([readWith(cluster.stream(1), { filter }), cluster.settle()]);
  cluster.cut(1);
  return cluster;
}

for (const [name, options] of Object.entries(REQUESTS)) {
  const request = { filter, consistency: 'confirmed', rows: true, ...options } as const;

  test(`a leader searches before its confirmation, and responds after it: ${name}`, async (context) => {
    const cluster = await withIsolatedLeader();
    const queries = context.mock.method(cluster.stream(1).index, 'query');
    const parts: ReadPart[] = [];
    const reading = readWith(cluster.stream(1), request, parts);
    await cluster.settle();
    const searched = queries.mock.callCount();
    assert.ok(searched > 0);
    assert.equal(parts.length, 0);
    cluster.heal();
    await cluster.advance(300);
    assert.deepEqual((await reading).counters, [1]);
    assert.deepEqual([parts[0]?.kind, queries.mock.callCount()], ['started', searched]);
  });

  test(`a deposed leader returns the events that its successor has acknowledged: ${name}`, async () => {
    const cluster = await withIsolatedLeader();
    const others = () => [2, 3].find((actor) => cluster.stream(actor).group.isEstablishedLeader);
    await cluster.advanceUntil('another node leads', 10_000, () => others() !== undefined, 2, 3);
    await pay(cluster, others() ?? 0);
    assert.ok(cluster.stream(1).group.isEstablishedLeader);
    const reading = readWith(cluster.stream(1), request);
    await cluster.settle();
    cluster.heal();
    await cluster.advance(1000);
    const { counters, parts } = await reading;
    assert.deepEqual(counters.toSorted(), [1, 2]);
    assert.equal(parts.filter(({ kind }) => kind === 'started').length, 1);
  });
}

test('without a majority, one read works ahead, and all fail without a response', async (context) => {
  const cluster = await withIsolatedLeader();
  const loads = context.mock.method(cluster.stream(1), 'load');
  const [resources, parts] = [new ReadResources(), [] as ReadPart[]];
  const failures = [1, 2, 3].map(() =>
    assert.rejects(readWith(cluster.stream(1), { filter, consistency: 'confirmed' }, parts, undefined, resources), {
      code: 'NO_LEADER',
    }),
  );
  await cluster.settle();
  await cluster.advance(LIMITS.readIndexTimeoutMs + 1000);
  await Promise.all(failures);
  assert.deepEqual([loads.mock.callCount(), parts, resources.hasReadAhead], [1, [], false]);
});
