import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lossText } from '../../cli/data/loss-report.ts';
import { consecutive } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { repairNode, verifyNode } from '../../src/offline/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { flipNear, linesOf, runNode, textOf } from './rescue-fixture.ts';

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

test('after a repair, sending every append again with its key refills only the gap', async (context) => {
  const dataDir = await scratchDirectory(context);
  const pay = (client: FlotillaClient) =>
    Promise.all(
      consecutive(1, 50).map((n) =>
        client.append([{ namespace: '/paid', data: textOf(n) }], { idempotencyKey: `k${n}` }),
      ),
    );
  const node = await runNode(context, dataDir);
  await pay(node.client());
  const lines = await linesOf(node.client());
  await node.stop();
  const lost = lines.findIndex((line) => line.endsWith(textOf(25)));
  flipNear(dataDir, textOf(25).slice(50, 70));

  const { streams } = await repairNode({ dataDir, actor: 1 });
  const client = (await runNode(context, dataDir)).client();
  await pay(client);
  const refilled = await linesOf(client);
  assert.equal(refilled.length, 50);
  assert.deepEqual(refilled.slice(0, -1), lines.toSpliced(lost, 1));
  assert.ok(refilled.at(-1)?.endsWith(textOf(25)));
  const gap = [{ firstCounter: lost + 1, lastCounter: lost + 1 }];
  const loss = { missing: gap, lostIdempotencyKeys: gap, isEndKnown: true, unreadableEntries: 0, isStateLost: false };
  assert.deepEqual(streams[0]?.loss, loss);
  assert.match(lossText(loss, 50), new RegExp(`lost idempotency keys, by counter: ${lost + 1};`));
});
