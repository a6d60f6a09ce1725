/** Runs a store and the offline tools under the file system rules of Windows and macOS. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { open } from '../../src/node/index.ts';
import { backUp, inspectNode, repairNode, restoreFrom, verifyBackup, verifyNode } from '../../src/offline/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { followMacRules, followWindowsRules } from '../support/faults/platform-rules.ts';
import { textsOf } from '../support/in-memory.ts';
import { needsLinux } from '../support/needs.ts';

const NAMES = Array.from({ length: 40 }, (_, index) => `${index}`.padEnd(20_000, '.'));

/** Returns the default stream's events, after appending one to show that the directory is writable. */
async function reopen(dataDir: string): Promise<string[]> {
  const store = await open({ dataDir });
  try {
    const texts = await textsOf(store.client.read());
    await store.client.produce({ namespace: '/later', data: 'later' });
    return texts;
  } finally {
    await store.close();
  }
}

for (const [system, followRules] of Object.entries({ Windows: followWindowsRules, macOS: followMacRules }))
  test(`a store and the offline tools work under the rules of ${system}`, needsLinux('the simulation'), async (t) => {
    const root = await scratchDirectory(t);
    const [dataDir, directory, restored] = [join(root, 'data'), join(root, 'backup'), join(root, 'restored')];
    followRules(t);
    const store = await open({ dataDir });
    try {
      const { client } = store;
      await client.createStream('brief');
      await store.connect({ stream: 'brief' }).produce({ namespace: '/a' });
      await client.deleteStream('brief');
      for (const data of NAMES) {
        await client.produce({ namespace: '/a', data });
        if (data === NAMES[10] || data === NAMES.at(-1)) await backUp({ client, stream: 'default', directory });
      }
    } finally {
      await store.close();
    }
    await verifyBackup(directory);
    const node = { dataDir, actor: 1 };
    assert.deepEqual((await verifyNode(node)).damages, []);
    assert.equal((await inspectNode(node)).groups.length, 2);
    assert.equal((await repairNode({ ...node, dryRun: true })).found, 'intact');
    assert.deepEqual(await reopen(dataDir), NAMES);
    await restoreFrom({ backupDirectory: directory, dataDir: restored, actor: 1 });
    assert.deepEqual(await reopen(restored), NAMES);
  });
