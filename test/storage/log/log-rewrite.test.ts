import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex, seededRandom } from '../../../src/base/index.ts';
import { checksums, GROUP, membershipOf, RecordChain, readAll, stateAfter } from '../fixture.ts';
import { SimulatedNode } from './simulated-node.ts';

const LARGE = { bytes: 100_000, fill: 0 };
const CUT = logIndex(10);

/** Creates a log of 13 records. The first 12 fill a segment. */
async function filledLog(seed = 1) {
  const node = new SimulatedNode(seededRandom(seed));
  await node.until(node.start());
  await node.until(node.create(GROUP));
  const chain = new RecordChain();
  await node.until(node.write(GROUP, [chain.add({ membership: membershipOf(1, 2) }), ...chain.addMany(11, LARGE)]));
  await node.until(node.write(GROUP, [chain.add({ membership: membershipOf(1, 2, 3) })]));
  const log = node.storage.group(GROUP);
  log.recordCommitIndex(chain.tail.index);
  const addCutPoint = async (index: number): Promise<number> => {
    await node.until(log.addCutPoint?.(logIndex(index)) ?? assert.fail());
    return log.cutPoint(logIndex(index));
  };
  const cut = (): Promise<void> => node.storage.persist([{ group: GROUP, records: [], cutThrough: CUT }]);
  return { node, chain, log, addCutPoint, cut };
}

test('a mostly expired log is rewritten while it is being read', async () => {
  const { node, chain, log, addCutPoint, cut } = await filledLog();
  assert.equal(await addCutPoint(5), 0);
  assert.equal(await addCutPoint(CUT), CUT);
  const done = cut();
  const state = stateAfter(chain.records.slice(0, 12));
  const late = node.storage.persist([{ group: GROUP, records: [], checkpoint: { index: logIndex(12), state } }]);
  while (log.storedBytes > 300_000) {
    const records = await node.until(log.read(logIndex(CUT + 1), logIndex(CUT + 2), 2 ** 20));
    assert.deepEqual(checksums(records), checksums(chain.records.slice(CUT, CUT + 2)));
  }
  await node.until(Promise.all([done, late, node.write(GROUP, [chain.add()])]));
  const checkpoint = await node.until(log.checkpointAt(CUT));
  assert.deepEqual(checkpoint.membership.voters, [1, 2]);
  assert.deepEqual(Buffer.from(checkpoint.state), Buffer.from(stateAfter(chain.records.slice(0, CUT))));
  await assert.rejects(node.until(log.read(CUT, CUT, 1)), { code: 'POSITION_REMOVED' });
});

test('a log that has grown meanwhile is not rewritten, and still serves the snapshot', async () => {
  const { node, chain, log, addCutPoint, cut } = await filledLog();
  await addCutPoint(CUT);
  await node.until(node.write(GROUP, chain.addMany(8, LARGE)));
  await node.until(cut());
  assert.equal((await node.until(log.checkpointAt(CUT))).before.index, CUT);
  assert.deepEqual(checksums(await node.until(readAll(node.storage))), checksums(chain.records));
});

test('a power cut at any step of a rewrite leaves the old log or the new one', async () => {
  const begins = new Set<number>();
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const { node, chain, addCutPoint, cut } = await filledLog(steps);
    await addCutPoint(CUT);
    void cut().then(() => {
      isDone = true;
    });
    await node.step(steps);
    node.crash(true);
    await node.until(node.start());
    const { begin, memberships } = node.storage.group(GROUP).recovered;
    begins.add(begin.index);
    assert.deepEqual(memberships.at(-1)?.membership.voters, [1, 2, 3]);
    assert.deepEqual(checksums(await node.until(readAll(node.storage))), checksums(chain.records.slice(begin.index)));
  }
  assert.deepEqual([...begins], [0, CUT]);
});
