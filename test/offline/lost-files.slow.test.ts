import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { repairNode, verifyNode } from '../../src/offline/index.ts';
import { crashedNode, removeGlob, STREAMS } from './lost-files.ts';
import { runNode } from './rescue-fixture.ts';

test('the node, verify and repair all notice that every file of the journal is gone', async (t) => {
  const { image: dataDir } = await crashedNode(t);
  removeGlob(dataDir, 'node-1/groups/*journal*');

  await assert.rejects(runNode(t, dataDir), { code: 'DATA_LOSS', message: /journal is missing.*flotilla repair/ });
  const { damages } = await verifyNode({ dataDir, actor: 1 });
  assert.deepEqual(
    damages.map(({ file }) => file),
    [join(dataDir, 'node-1/groups/journal')],
  );
  const { streams } = await repairNode({ dataDir, actor: 1, dryRun: true });
  assert.deepEqual(
    streams.map(({ stream, loss }) => [stream, loss.isEndKnown]),
    ['default', ...STREAMS].map((stream) => [stream, false]),
  );
});
