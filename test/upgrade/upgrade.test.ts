import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.js';
import { open } from '../../src/node/index.js';
import { inspectSurvivor, recoverSurvivor, verifyNode } from '../../src/offline/index.js';
import { migrateDirectory } from '../../src/upgrade/index.js';
import { Unpacked } from './fixtures.js';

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
