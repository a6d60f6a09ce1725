import assert from 'node:assert/strict';
import { test } from 'node:test';
import { consecutive } from '../../src/base/index.js';
import { repairNode, verifyNode } from '../../src/offline/index.js';
import { scratchDirectory } from '../storage/fixture.js';
import { flipNear, linesOf, runNode, textOf } from './rescue-fixture.js';

test('repair drops only the corrupt event, and the stream keeps its ids', async (context) => {
  const dataDir = await scratchDirectory(context);
  const node = await runNode(context, dataDir);
  const client = node.client();
  for (const n of consecutive(1, 20)) await client.produce({ namespace: '/a', data: textOf(`a ${n}`) });
  const lines = await linesOf(client);
  await node.stop();
  flipNear(dataDir, textOf('a 11').slice(50, 70));

  await repairNode({ dataDir, actor: 1 });
  assert.deepEqual((await verifyNode({ dataDir, actor: 1 })).damages, []);
  assert.deepEqual(await linesOf((await runNode(context, dataDir)).client()), lines.toSpliced(10, 1));
});
