import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSet, LIMITS, logIndex } from '../../src/base/index.ts';
import { compileErasureSelector } from '../../src/codecs/index.ts';
import { Removal } from '../../src/state-machines/stream/index.ts';
import { purgeRecord } from '../../src/stream/index.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';
import { readWith } from './read-fixture.ts';

/** Restarts node 3 in isolation, as if it had received events 1 to 3 purged, but no later record. */
async function followerWithBlanks(erase: (cluster: TestCluster) => Promise<number>): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  await Promise.all([cluster.stream(1).submit(batch(5)), cluster.propagateCommit()]);
  await cluster.advance(500);
  const { disk } = cluster.node(3).storage.group(cluster.stream(3).group.id);
  cluster.crash(3);
  const erased = Removal.NONE.with(CounterSet.range(1, 3)).before(logIndex(await erase(cluster)));
  disk.records = disk.records.map((record) => purgeRecord(record, erased));
  cluster.cut(3);
  cluster.start(3);
  await cluster.settle();
  return cluster;
}

async function read(cluster: TestCluster, globs: string[] = []): Promise<readonly number[]> {
  const reading = readWith(cluster.stream(3), { startAfter: '1.1', filter: { globs } });
  reading.catch(() => undefined);
  await cluster.advance(100);
  return (await reading).counters;
}

test('a follower does not skip expired events whose blanks arrive before the retention', async () => {
  const cluster = await followerWithBlanks(async (running) => {
    const leader = running.stream(1);
    await Promise.all([leader.changeSettings({ maxEvents: 2 }), running.advance(2 * LIMITS.retentionCheckMs)]);
    const request = { selector: compileErasureSelector({ ids: ['5.1'] }), account: '', reason: '' };
    return (await Promise.all([leader.eraser.erase(request), running.advance(100)]))[0].lastIndex;
  });
  for (const globs of [[], ['/n/1']]) await assert.rejects(read(cluster, globs), { code: 'NO_LEADER' });
  cluster.heal();
  await cluster.advance(2000);
  await assert.rejects(read(cluster), { code: 'POSITION_REMOVED' });
});

test('blanks whose erasure was lost in a recovery do not block reads', async () => {
  const cluster = await followerWithBlanks(async () => 1000);
  cluster.heal();
  await cluster.advance(2000);
  await assert.rejects(read(cluster), { code: 'NO_LEADER' });
  assert.deepEqual(await read(cluster), [4, 5]);
});
