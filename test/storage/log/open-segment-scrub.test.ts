import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { type Clock, systemClock } from '../../../src/raft-group/index.ts';
import { UNOBSERVED } from '../../../src/storage/segment/index.ts';
import { flipRecordBit } from '../../support/faults/bit-flips.ts';
import { until } from '../../support/until.ts';
import { append, checksums, groupPath, newNode, openNode, RecordChain, readAll, scratchDirectory } from '../fixture.ts';

/** Runs the scrub continuously. */
const clock: Clock = {
  ...systemClock,
  after: (ms, run) => systemClock.after(ms === LIMITS.scrubDelayMs || ms === LIMITS.scrubPauseMs ? 1 : ms, run),
};

const FILES = { table: /\.ldb$/, 'write-ahead log': /\.log$/, manifest: /MANIFEST/, header: /header$/ };

for (const [name, pattern] of Object.entries(FILES)) {
  test(`the scrub repairs the ${name} of an open segment`, async (context) => {
    const dataDir = await scratchDirectory(context);
    const records = new RecordChain().addMany(41, { bytes: 200 });
    const first = await newNode(context, dataDir);
    await first.storage.persist(append(records.slice(0, 20)));
    await first.close();
    const seen = { damaged: 0, repaired: 0, scrubbed: 0 };
    const observer = {
      ...UNOBSERVED,
      damaged: () => seen.damaged++,
      repaired: () => seen.repaired++,
      fileDamaged: () => seen.damaged++,
      fileRepaired: () => seen.repaired++,
      scrubbed: () => seen.scrubbed++,
    };
    const node = await openNode(context, dataDir, undefined, undefined, { clock, observer });
    // Records in a LevelDB table are no longer in memory, so only that case needs a peer for the repair.
    const isAlone = name !== 'table';
    node.storage.heal({ isAlone, fetch: async (_, from, to) => (isAlone ? [] : records.slice(from - 1, to)) });
    for (const record of records.slice(20, 40)) await node.storage.persist(append([record]));
    await until('the scrub has run', () => seen.scrubbed > 0);
    assert.equal(seen.damaged, 0, 'concurrent writes are not corruption');

    flipRecordBit(groupPath(dataDir), pattern);
    await until('the segment is repaired', () => seen.repaired > 0);
    await node.storage.persist(append(records.slice(40)));
    await node.close();
    assert.deepEqual([seen.damaged, node.failures], [1, []]);
    assert.deepEqual(checksums(await readAll((await openNode(context, dataDir)).storage)), checksums(records));
  });
}
