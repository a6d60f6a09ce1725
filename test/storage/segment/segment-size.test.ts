import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupId, seededRandom } from '../../../src/base/index.ts';
import { SimulatedDatabase } from '../../../src/sim/runtime/disk-database.ts';
import { SimulatedDirectory } from '../../../src/sim/runtime/disk-tree.ts';
import { RecordChain } from '../fixture.ts';
import { SimulatedNode } from '../log/simulated-node.ts';

const GROUPS = 64;
const RECORD_BYTES = 2000;
const ROUNDS = 32;

/** Counts the non-empty segments. A new segment is counted after its first write. */
function segmentsWithRecords(entry: unknown): number {
  if (entry instanceof SimulatedDatabase) return entry.isEmpty ? 0 : 1;
  if (!(entry instanceof SimulatedDirectory)) return 0;
  return [...entry.entries.values()].reduce((sum: number, each) => sum + segmentsWithRecords(each), 0);
}

test('Raft groups that fill at the same rate seal segments at different times, within the limit', async () => {
  const node = new SimulatedNode(seededRandom(1));
  const chains = Array.from({ length: GROUPS }, () => new RecordChain());
  await node.until(node.start(ROUNDS * RECORD_BYTES));
  for (const group of chains.keys()) await node.until(node.create(groupId(group)));
  let segments = GROUPS;
  for (let round = 0; round <= ROUNDS; round++) {
    for (const [group, chain] of chains.entries())
      await node.until(node.write(group, [chain.add({ bytes: RECORD_BYTES })]));
    const begun = segmentsWithRecords(node.disk.root) - segments;
    assert.ok(begun <= GROUPS / 4, `${begun} segments were started in round ${round}`);
    segments += begun;
  }
  assert.equal(segments, 2 * GROUPS);
});
