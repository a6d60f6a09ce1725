import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { groupId, LIMITS, seededRandom } from '../../../src/base/index.ts';
import { SimulatedDatabase } from '../../../src/sim/runtime/disk-database.ts';
import { SimulatedDirectory } from '../../../src/sim/runtime/disk-tree.ts';
import { WriteBuffers } from '../../../src/storage/segment/write-buffers.ts';
import { checksums, RecordChain } from '../fixture.ts';
import { SimulatedNode } from '../log/simulated-node.ts';

test('flushes the largest buffers, two at a time, and blocks writes only above the limit', async () => {
  const buffers = new WriteBuffers(100);
  const flushing = new Map<number, () => void>();
  const write = (bytes: number): void =>
    buffers.wrote({ flush: () => new Promise((resolve) => flushing.set(bytes, resolve)) }, bytes);
  for (const bytes of [30, 80, 10, 70, 50]) write(bytes);
  await buffers.flushIfFull();
  assert.deepEqual([...flushing.keys()], [80, 70]);

  write(60);
  let isRelieved = false;
  const relieved = buffers.flushIfFull().then(() => {
    isRelieved = true;
  });
  await turn();
  assert.deepEqual([isRelieved, flushing.size], [false, 2]);
  flushing.get(80)?.();
  await relieved;
  assert.deepEqual([...flushing.keys()], [80, 70, 60]);
});

const SEGMENT_BYTES = 256 * 1024;
const RECORD_BYTES = 20_000;
const GROUPS = 40;

/** Sums the bytes in write-ahead logs, which LevelDB also holds in memory. */
function bufferedBytes(entry: unknown): number {
  if (entry instanceof SimulatedDatabase)
    return entry.log.flatMap(({ entries }) => entries).reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
  if (!(entry instanceof SimulatedDirectory)) return 0;
  return [...entry.entries.values()].reduce((sum: number, each) => sum + bufferedBytes(each), 0);
}

test('many busy Raft groups buffer a bounded amount and lose nothing in a power cut', async () => {
  const node = new SimulatedNode(seededRandom(1));
  const chains = Array.from({ length: GROUPS }, () => new RecordChain());
  await node.until(node.start(SEGMENT_BYTES));
  for (const group of chains.keys()) await node.until(node.create(groupId(group)));
  let most = 0;
  // No segment fills up, but together they hold four times the limit.
  for (let round = 0; round < 11; round++) {
    for (const [group, chain] of chains.entries()) {
      await node.until(node.write(group, [chain.add({ bytes: RECORD_BYTES, fill: group })]));
      most = Math.max(most, bufferedBytes(node.disk.root));
    }
  }
  const bound = LIMITS.bufferedSegments * SEGMENT_BYTES;
  assert.ok(most > bound / 2 && most < bound, `${most} bytes`);
  node.crash(true);
  await node.until(node.start(SEGMENT_BYTES));
  for (const [group, { records }] of chains.entries())
    assert.deepEqual(checksums(await node.until(node.readAll(group))), checksums(records), `group ${group}`);
});
