import assert from 'node:assert/strict';
import { cpSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { repairNode, verifyNode } from '../../src/offline/index.ts';
import { readIdentity, writePlan } from '../../src/storage/directory/index.ts';
import { replaceCheckedFile, TwoSlotFile } from '../../src/storage/disk/index.ts';
import { nodeDisk } from '../../src/storage/index.ts';
import { copyOf, scratchDirectory } from '../storage/fixture.ts';
import { until } from '../support/until.ts';
import { linesOf, runNode } from './rescue-fixture.ts';

/** Raft groups 2 to 4. Group 5 is deleted in the second run. */
const STREAMS = ['a', 'b', 'c'];

/** `old` is a copy from the first run, with an empty journal added. Each stream ends with two events. */
async function runTwice(t: TestContext): Promise<{ old: string; current: string }> {
  const current = await scratchDirectory(t);
  const first = await runNode(t, current);
  for (const stream of [...STREAMS, 'deleted']) await first.client().createStream(stream);
  for (const stream of STREAMS) await first.client({ stream }).produce({ namespace: '/a', data: 'first' });
  await first.stop();
  const old = await copyOf(t, current);
  await TwoSlotFile.create(nodeDisk, join(old, 'node-1/groups/journal.marker'), { bytes: 0, salt: 1, boot: 1 });
  writeFileSync(join(old, 'node-1/groups/journal'), Buffer.alloc(100));
  const second = await runNode(t, current);
  for (const stream of STREAMS) await second.client({ stream }).produce({ namespace: '/a', data: 'second' });
  await second.client().deleteStream('deleted');
  await until('the replica is deleted', () => !existsSync(join(current, 'node-1/groups/5')));
  await second.stop();
  return { old, current };
}

function putBack(old: string, dataDir: string, ...paths: string[]): void {
  for (const path of paths) {
    rmSync(join(dataDir, 'node-1', path), { recursive: true, force: true });
    cpSync(join(old, 'node-1', path), join(dataDir, 'node-1', path), { recursive: true });
  }
}

async function eventCounts(t: TestContext, dataDir: string): Promise<number[]> {
  const node = await runNode(t, dataDir);
  const lines = await Promise.all(STREAMS.map((stream) => linesOf(node.client({ stream }))));
  await node.stop();
  return lines.map(({ length }) => length);
}

test('a single node with outdated files', async (t) => {
  const { old, current } = await runTwice(t);
  const changed = async (...paths: string[]) => {
    const dataDir = await copyOf(t, current);
    putBack(old, dataDir, ...paths);
    return { dataDir, actor: 1 };
  };

  for (const paths of [['groups/journal', 'groups/journal.marker'], ['groups/0/marker'], ['groups/5']])
    await t.test(`refuses to start with ${paths.join(' and ')}, until it is repaired`, async (t) => {
      const node = await changed(...paths);
      await assert.rejects(runNode(t, node.dataDir), { code: 'DATA_LOSS', message: /outdated copy.*flotilla repair/ });
      assert.equal((await repairNode(node)).found, 'corrupt');
      assert.deepEqual((await verifyNode(node)).damages, []);
      assert.deepEqual(await eventCounts(t, node.dataDir), [2, 2, 2]);
    });

  await t.test('does not serve a stream whose marker and log are outdated, and repair reports the loss', async (t) => {
    const node = await changed('groups/2/marker', 'groups/2/segments');
    const running = await runNode(t, node.dataDir);
    await assert.rejects(linesOf(running.client({ stream: 'a' })), { code: 'DATA_LOSS', message: /flotilla repair/ });
    await running.stop();
    const { streams } = await repairNode(node);
    assert.deepEqual(
      streams.map(({ stream, loss }) => [stream, loss.isEndKnown]),
      [['a', false]],
    );
    assert.deepEqual(await eventCounts(t, node.dataDir), [1, 2, 2]);

    putBack(old, node.dataDir, 'groups/2/segments/0000000001/header');
    assert.match((await verifyNode(node)).damages[0]?.what ?? '', /outdated copy: its incarnation/);
    await (await runNode(t, node.dataDir)).stop();
    assert.ok(existsSync(join(node.dataDir, 'node-1/groups/2.quarantined')));
  });

  await t.test('serves all events with an outdated identity, member list, ballast and quarantine note', async (t) => {
    const { dataDir } = await changed('identity', 'known-members', 'ballast');
    const note = join(dataDir, 'node-1/groups/2.quarantined');
    await replaceCheckedFile(nodeDisk, note, { reason: 'corrupt', path: '', atMs: 0 });
    const running = await runNode(t, dataDir);
    await until('the note is deleted', () => !existsSync(note));
    await running.stop();
    assert.deepEqual(await eventCounts(t, dataDir), [2, 2, 2]);
  });

  await t.test('does not run a finished recovery plan again', async (t) => {
    const node = await changed();
    const { clusterId = '', bootCounter: boot } = (await readIdentity(join(old, 'node-1'))) ?? assert.fail();
    await writePlan(nodeDisk, join(node.dataDir, 'node-1'), { clusterId, groups: [], boot });
    const outdated = { code: 'DATA_LOSS', message: /recovery is an outdated copy.*Delete the file/ };
    await assert.rejects(runNode(t, node.dataDir), outdated);
    await assert.rejects(repairNode(node), outdated);
  });

  await t.test('rejects an identity file from before a repair that changed the cluster id', async (t) => {
    const node = await changed('groups/1/marker');
    await repairNode(node);
    await eventCounts(t, node.dataDir);
    putBack(old, node.dataDir, 'identity');
    await assert.rejects(runNode(t, node.dataDir), { message: /identity is an outdated copy/ });
  });
});
