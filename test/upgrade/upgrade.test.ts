import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.ts';
import { open } from '../../src/node/index.ts';
import { inspectSurvivor, recoverSurvivor, verifyNode } from '../../src/offline/index.ts';
import { migrateDirectory } from '../../src/upgrade/index.ts';
import { Unpacked } from './fixtures.ts';

test("a member of the first release's cluster migrates, and recovers alone with all events", async (context) => {
  const { dataDir } = new Unpacked(context, 'a8c31cb/cluster');
  const actor = actorId(1);
  await migrateDirectory({ path: join(dataDir, 'node-1'), actor });
  assert.deepEqual((await verifyNode({ dataDir, actor })).damages, []);
  assert.deepEqual(
    (await inspectSurvivor({ dataDir, actor })).others.map((other) => other.actorId),
    [2, 3],
  );
  await recoverSurvivor({ dataDir, actor });
  await using store = await open({ dataDir });
  assert.equal((await Array.fromAsync(store.connect().read())).length, 120);
});
