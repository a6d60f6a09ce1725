/** Checks which segments a purge reads and rewrites. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CounterSet, logIndex, VERSION_7 } from '../../../src/base/index.ts';
import type { LogRecord } from '../../../src/codecs/index.ts';
import { Removal } from '../../../src/state-machines/stream/index.ts';
import { nodeDisk } from '../../../src/storage/index.ts';
import type { GroupStore } from '../../../src/storage/log/index.ts';
import { readFooter, Segment, segmentName, writeFooter } from '../../../src/storage/segment/index.ts';
import { UNSLICED } from '../../../src/stream/base/ports.ts';
import { purgeRecord, recordPurgeOf } from '../../../src/stream/erasure/purged-record.ts';
import { filesHolding, newMarker } from '../../support/stored-markers.ts';
import { sealBatches } from '../event-records.ts';
import { append, GROUP, newNode, openNode, RecordChain, scratchDirectory, segmentsPath } from '../fixture.ts';

const SEGMENT_BYTES = 1000;
const SEGMENTS = 8;

type Writes = (
  segment: number,
  chain: RecordChain,
  write: (record: LogRecord, after?: number) => Promise<void>,
) => unknown;

/** Segment `n` holds what `writes` adds, and then the event with the counter `n`. */
async function filledNode(t: TestContext, writes: Writes = () => undefined): Promise<string> {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir, SEGMENT_BYTES);
  await node.directory.recordVersion(VERSION_7);
  const chain = new RecordChain();
  const write = (record: LogRecord, after?: number) => node.storage.persist(append([record], after));
  for (let segment = 1; segment <= SEGMENTS; segment++) {
    await writes(segment, chain, write);
    const record = sealBatches(chain.tail, [{ events: [{ namespace: '/a', data: new Uint8Array(SEGMENT_BYTES) }] }]);
    chain.records.push(record);
    await write(record);
  }
  await write(chain.add({ kind: 'no-op', bytes: 0 }));
  node.storage.group(GROUP).recordCommitIndex(chain.tail.index);
  await node.close();
  return dir;
}

async function purgeEvent(t: TestContext, dir: string, counter: number) {
  const node = await openNode(t, dir, SEGMENT_BYTES);
  const { purge, log } = node.storage.group(GROUP) as GroupStore;
  const [reads, rewrites] = [t.mock.method(Segment.prototype, 'read').mock, t.mock.method(log.repairs, 'rewrite').mock];
  const erased = recordPurgeOf(Removal.NONE.with(CounterSet.of([counter])).before(logIndex(log.tail.index)));
  await purge?.purgeLog(erased, { slices: UNSLICED, step: (run) => run(), pace: async () => undefined });
  await purge?.finish(erased.through);
  await node.close();
  for (const mock of [reads, rewrites]) mock.restore();
  return {
    read: [...new Set(reads.calls.map((call) => (call.this as Segment).header.sequence))],
    rewritten: rewrites.calls.map((call) => call.arguments[0].header.sequence),
  };
}

test('the first purge of a log reads only the segments with erased events or snapshots', async (t) => {
  const dir = await filledNode(
    t,
    (segment, chain, write) => segment === 6 && write(chain.add({ kind: 'attributed-snapshot', fill: 1 })),
  );
  assert.deepEqual(await purgeEvent(t, dir, 3), { read: [3, 6], rewritten: [3, 6] });
});

test('only the first purge after a snapshot rewrites its segment', async (t) => {
  const dir = await filledNode(t, (_, chain, write) => write(chain.add({ kind: 'attributed-snapshot', fill: 1 })));
  assert.equal((await purgeEvent(t, dir, 3)).rewritten.length, SEGMENTS);
  assert.deepEqual(await purgeEvent(t, dir, 5), { read: [5], rewritten: [5] });
});

test('a purge searches a segment that an earlier release has sealed', async (t) => {
  const dir = await filledNode(
    t,
    (segment, chain, write) => segment === 6 && write(chain.add({ kind: 'attributed-snapshot', fill: 1 })),
  );
  for (const directory of [5, 6].map((sequence) => join(segmentsPath(dir), segmentName(sequence)))) {
    const footer = (await readFooter(nodeDisk, directory)) ?? assert.fail();
    await writeFooter(nodeDisk, directory, { ...footer, quotingIndex: undefined });
  }
  assert.deepEqual(await purgeEvent(t, dir, 3), { read: [3, 5, 6], rewritten: [3, 6] });
});

test('a change of term causes a rewrite only if it truncated records', async (t) => {
  const marker = newMarker();
  const dir = await filledNode(t, async (segment, chain, write) => {
    const { tail } = chain;
    if (segment === 6)
      await write(sealBatches(tail, [{ events: [{ namespace: `/${marker}`, data: new Uint8Array() }] }]));
    await write(chain.add({ kind: 'no-op', bytes: 0, term: segment }), tail.index);
  });
  assert.notDeepEqual((await filesHolding(dir, [marker])).get(marker), []);
  assert.deepEqual(await purgeEvent(t, dir, 3), { read: [3, 6], rewritten: [3, 6] });
  assert.deepEqual((await filesHolding(dir, [marker])).get(marker), []);
});

test('a replica that received purged records reads only those, unless an erased event is elsewhere', async (t) => {
  const [dir, marker] = [await scratchDirectory(t), newMarker()];
  const node = await newNode(t, dir, 100 * SEGMENT_BYTES);
  await node.directory.recordVersion(VERSION_7);
  const chain = new RecordChain();
  for (let at = 1; at <= 30; at++) {
    const namespace = at === 20 ? `/${marker}` : '/a';
    chain.records.push(sealBatches(chain.tail, [{ events: [{ namespace, data: new Uint8Array(10) }] }]));
  }
  const { index: through } = chain.add({ kind: 'no-op', bytes: 0 });
  const received = Removal.NONE.with(CounterSet.of([5, 25])).before(through);
  await node.storage.persist(append(chain.records.map((record) => purgeRecord(record, received))));
  const store = node.storage.group(GROUP) as GroupStore;
  store.recordCommitIndex(through);
  const pacing = { slices: UNSLICED, step: (run) => run(), pace: async () => undefined };
  const reads = t.mock.method(Segment.prototype, 'read').mock;
  await store.purge.purgeLog(recordPurgeOf(received), pacing);
  assert.deepEqual(
    reads.calls.map((call) => call.arguments.slice(0, 2)),
    [5, 25].map((index) => [index, index]),
  );

  const { index: later } = chain.add({ kind: 'no-op', bytes: 0 });
  await node.storage.persist(append(chain.records.slice(-1)));
  store.recordCommitIndex(later);
  await store.purge.purgeLog(recordPurgeOf(Removal.NONE.with(CounterSet.of([5, 20, 25])).before(later)), pacing);
  await node.close();
  assert.deepEqual((await filesHolding(dir, [marker])).get(marker), []);
});
