import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex } from '../../src/base/index.ts';
import { decodeCheckpoint, type LogTail, openRecord, type proto, tailAfter } from '../../src/codecs/index.ts';
import { BackupUseCases, type LogPart, type LogRequest } from '../../src/service/backup/backup.ts';
import { BackupPace } from '../../src/service/backup/backup-pace.ts';
import { unrestricted } from '../../src/service/index.ts';
import { ReadResources } from '../../src/service/read/read-resources.ts';
import { singleNodeDispatcher } from '../support/fakes/calls.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

const CLUSTER_ID = 'c'.repeat(32);

/** The collected response of `readLog`. */
interface Sent {
  readonly started: proto.LogStarted | undefined;
  readonly checkpoint: Buffer;
  readonly indexes: readonly number[];
  readonly tail: LogTail | undefined;
  readonly fate: PromiseState<unknown>;
}

/** Calls `readLog` on a node and collects the response. */
async function readLog(cluster: TestCluster, actor: number, request: Partial<LogRequest> = {}): Promise<Sent> {
  const sent: LogPart[] = [];
  const sink = {
    send: (part: LogPart): undefined => {
      sent.push(part);
    },
  };
  const stream = cluster.stream(actor);
  const { storage } = cluster.node(actor);
  const streams = {
    find: () => stream,
    seek: async () => stream,
    leaderAddress: () => undefined,
    memberAddresses: () => [],
  };
  const backups = new BackupUseCases({
    streams,
    dispatcher: singleNodeDispatcher(streams),
    clusterId: () => CLUSTER_ID,
    activeVersion: () => 9,
    storage,
    readResources: new ReadResources(),
  });
  const { signal } = new AbortController();
  const fate = trackPromise(backups.readLog(unrestricted('test'), { stream: '', ...request }, sink, signal));
  await cluster.settle();
  if (fate.state === 'pending') await cluster.advance(3000);
  const records = sent.flatMap((part) => (part.kind === 'records' ? part.records.map(openRecord) : []));
  const last = records.at(-1);
  return {
    started: sent[0]?.kind === 'started' ? sent[0] : undefined,
    checkpoint: Buffer.concat(sent.flatMap((part) => (part.kind === 'checkpoint' ? [part.piece] : []))),
    indexes: records.map(({ index }) => index),
    tail: last === undefined ? undefined : tailAfter(last),
    fate,
  };
}

async function produced(count: number): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  for (let at = 0; at < count; at++) await produce(cluster);
  return cluster;
}

async function produce(cluster: TestCluster): Promise<void> {
  const fate = trackPromise(cluster.stream(1).submit(batch(3)));
  await cluster.settle();
  assert.equal(fate.state, 'resolved');
  await cluster.propagateCommit();
}

test('readLog on any node returns the whole log up to the confirmed commit index', async () => {
  const cluster = await produced(5);
  for (const actor of [1, 2, 3]) {
    const { started, checkpoint, indexes, fate } = await readLog(cluster, actor);
    assert.deepEqual(fate, { state: 'resolved', value: undefined });
    const { commitIndex, incarnation } = cluster.stream(actor).group;
    assert.deepEqual(started, {
      kind: 'started',
      clusterId: CLUSTER_ID,
      activeVersion: 9,
      incarnation,
      throughIndex: commitIndex,
      confirmed: true,
      checkpointBytes: checkpoint.byteLength,
    });
    assert.equal(decodeCheckpoint(checkpoint).before.index, 0);
    assert.deepEqual(indexes, [1, 2, 3, 4, 5, 6]);
  }
});

test('readLog after a position returns only newer records and no checkpoint', async () => {
  const cluster = await produced(2);
  const { tail } = await readLog(cluster, 2);
  assert.ok(tail !== undefined);
  await produce(cluster);
  for (const actor of [1, 2, 3]) {
    const { started, indexes } = await readLog(cluster, actor, {
      after: tail,
      incarnation: cluster.stream(1).group.incarnation,
    });
    assert.deepEqual([indexes, started?.checkpointBytes], [[tail.index + 1], 0]);
  }
});

test('readLog without a majority returns locally committed records as unconfirmed', async () => {
  const cluster = await produced(2);
  const { tail } = await readLog(cluster, 1);
  assert.ok(tail !== undefined);
  cluster.cut(3);
  const { started, indexes } = await readLog(cluster, 3);
  assert.deepEqual([started?.confirmed, indexes], [false, [1, 2, 3]]);
  // The node may just be lagging, so it cannot tell whether the record belongs to the stream.
  const { fate } = await readLog(cluster, 3, { after: { ...tail, index: logIndex(tail.index + 1) } });
  assert.equal(fate.code, 'NOT_READY');
});

test('readLog rejects a position that matches no record of the stream', async () => {
  const cluster = await produced(3);
  const { tail } = await readLog(cluster, 1);
  assert.ok(tail !== undefined);
  for (const after of [
    { ...tail, checksum: tail.checksum ^ 1 },
    { ...tail, term: tail.term + 1 },
    { ...tail, index: tail.index - 1 },
    { ...tail, index: tail.index + 1 },
  ]) {
    assert.equal((await readLog(cluster, 2, { after })).fate.code, 'POSITION_MISMATCH', JSON.stringify(after));
  }
  assert.equal((await readLog(cluster, 2, { incarnation: 'f'.repeat(32) })).fate.code, 'POSITION_MISMATCH');
});

test('readLog of a compacted log starts with its checkpoint and rejects removed positions', async () => {
  const cluster = await produced(6);
  const early = cluster.stream(1).group.tail;
  await produce(cluster);
  const [second] = await cluster.recordsOf(1, 2).then((records) => records.slice(1));
  assert.ok(second !== undefined);
  const changed = cluster.stream(1).changeSettings({ maxEvents: 9 });
  await cluster.propagateCommit();
  await changed;
  await cluster.advance(1100);
  const { begin, commitIndex } = cluster.stream(1).group;
  assert.ok(begin.index > second.index, 'the log was compacted');
  const kept = Array.from({ length: commitIndex - begin.index }, (_, at) => begin.index + 1 + at);
  const { checkpoint, indexes, started } = await readLog(cluster, 1);
  assert.equal(decodeCheckpoint(checkpoint).before.index, begin.index);
  assert.deepEqual([indexes, started?.throughIndex], [kept, commitIndex]);
  assert.equal((await readLog(cluster, 1, { after: tailAfter(second) })).fate.code, 'POSITION_REMOVED');
  // The position just before the start of the log is valid, although its record is deleted.
  assert.deepEqual((await readLog(cluster, 1, { after: decodeCheckpoint(checkpoint).before })).indexes, kept);
  assert.deepEqual(
    (await readLog(cluster, 1, { after: early })).indexes,
    kept.filter((index) => index > early.index),
  );
});

test('a busy node copies its log in small parts with pauses, but faster than it is written', async () => {
  const activity = { commitIndex: 0, startedReads: 0 };
  let [nowMs, pauses] = [0, 0];
  const after = (_ms: number, run: () => void) => {
    pauses++;
    run();
  };
  const pace = new BackupPace({ nowMs: () => nowMs, after }, () => ({ ...activity }));
  assert.deepEqual([await pace.next(3000), pauses], [Number.POSITIVE_INFINITY, 0]);
  activity.startedReads++;
  assert.deepEqual([await pace.next(3000), await pace.next(256), pauses], [256, 256, 1]);
  activity.commitIndex += 1000;
  assert.deepEqual([await pace.next(4), pauses], [2256, 1], 'large records need no pause');
  nowMs += 1000;
  assert.deepEqual([await pace.next(256), pauses], [Number.POSITIVE_INFINITY, 1]);
});

test('readLog sends every record if its parts are limited', async (t) => {
  const cluster = await produced(5);
  const { indexes } = await readLog(cluster, 1);
  const { mock } = t.mock.method(BackupPace.prototype, 'next', async () => 2);
  assert.deepEqual((await readLog(cluster, 1)).indexes, indexes);
  assert.equal(mock.callCount(), Math.ceil(indexes.length / 2));
});
