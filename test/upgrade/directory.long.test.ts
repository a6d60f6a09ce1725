import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { actorId } from '../../src/base/index.ts';
import { dumpNode, inspectNode, inspectSurvivor, recoverSurvivor, verifyNode } from '../../src/offline/index.ts';
import { readIdentity, readKnownMembers } from '../../src/storage/directory/index.ts';
import { nodeDisk } from '../../src/storage/index.ts';
import { migrateDirectory } from '../../src/upgrade/index.ts';
import { FailingDisk } from '../storage/failing-disk.ts';
import { freePort } from '../support/processes/free-ports.ts';
import { assertStream, expectedOf } from './expected.ts';
import { filesIn, Unpacked } from './fixtures.ts';

const actor = actorId(1);

async function dumped(dataDir: string): Promise<unknown[]> {
  const all: unknown[] = [];
  const sink = { begin: async () => undefined, events: async (events: readonly unknown[]) => all.push(...events) >= 0 };
  await dumpNode({ dataDir, actor, stream: 'default', through: undefined }, sink);
  return all;
}

for (const [name, events] of [
  ['standalone', 120],
  ['killed', 320],
  ['cluster', 120],
] as const) {
  test(`offline tools read the unmigrated fixture ${name} and change nothing`, async (context) => {
    const { dataDir } = new Unpacked(context, `a8c31cb/${name}`);
    const before = filesIn(dataDir);
    const { damages, notes } = await verifyNode({ dataDir, actor });
    assert.deepEqual(damages, []);
    assert.match(notes.join(), /the next start migrates it/);
    assert.equal((await dumped(dataDir)).length, events);
    const [group] = (await inspectNode({ dataDir, actor })).groups;
    assert.deepEqual([group?.stream, typeof group?.hardState, typeof group?.marker], ['default', 'object', 'object']);
    const { others } = await inspectSurvivor({ dataDir, actor });
    assert.deepEqual(
      others.map((other) => other.actorId),
      name === 'cluster' ? [2, 3] : [],
    );
    if (name !== 'cluster') await assert.rejects(recoverSurvivor({ dataDir, actor }), /does not need recovery/);
    assert.deepEqual(filesIn(dataDir), before);
  });
}

for (const state of ['unmigrated', 'migrated'] as const) {
  test(`a single ${state} survivor recovers as a new cluster and accepts a new node`, async (context) => {
    const fixture = new Unpacked(context, 'a8c31cb/cluster');
    const { dataDir } = fixture;
    if (state === 'migrated') await migrateDirectory({ path: join(dataDir, 'node-1'), actor });
    const { streams } = await recoverSurvivor({ dataDir, actor });
    await nodeDisk.remove(join(dataDir, 'node-2'));
    const survivor = fixture.addNode(await freePort());
    const joiner = fixture.addNode(await freePort(), ['-P', survivor.address]);
    await fixture.start();
    const expected = { ...expectedOf('a8c31cb/cluster').streams.default, incarnation: streams?.[0]?.incarnation };
    await assertStream(fixture.client({ hosts: joiner.address }), expected);
  });
}

test('a migration that is interrupted before any one of its writes resumes', async (context) => {
  const events = await dumped(new Unpacked(context, 'a8c31cb/cluster').dataDir);
  const interrupted = new Set<string | undefined>();
  for (let writes = 0; !interrupted.has('finished'); writes++) {
    const { dataDir } = new Unpacked(context, 'a8c31cb/cluster');
    const path = join(dataDir, 'node-1');
    const before = filesIn(path);
    await Promise.allSettled([migrateDirectory({ path, actor, disk: new FailingDisk(writes) })]);
    const found = await readIdentity(path);
    interrupted.add(found?.migration);
    // Either the old release still finds all its files, or the new identity format locks it out.
    if (found?.format === 1) assert.deepEqual({ ...filesIn(path), ...before }, filesIn(path));

    await migrateDirectory({ path, actor });
    const [identity, known] = [await readIdentity(path), await readKnownMembers(nodeDisk, path)];
    assert.deepEqual([identity?.migration, identity?.instance], ['finished', found?.instance]);
    assert.deepEqual([known?.self.secret, known?.others.length], [identity?.secret, 2]);
    assert.deepEqual((await verifyNode({ dataDir, actor })).damages, []);
    assert.deepEqual(await dumped(dataDir), events);
    assert.ok(!existsSync(join(path, 'migration.tmp')));
  }
  assert.deepEqual([...interrupted], [undefined, 'started', 'finished']);
});

for (const file of ['hard-state', 'marker', 'segments/0000000001/header']) {
  test(`a directory with a corrupt ${file} is not migrated`, async (context) => {
    const path = join(new Unpacked(context, 'a8c31cb/cluster').dataDir, 'node-1');
    const corrupt = join(path, 'groups/1', file);
    writeFileSync(corrupt, readFileSync(corrupt).fill(7));
    const before = filesIn(path);
    const message = new RegExp(`cannot migrate .*${corrupt} is corrupt.*No data was changed`);
    await assert.rejects(migrateDirectory({ path, actor }), { code: 'DATA_LOSS', message });
    assert.deepEqual(filesIn(path), before);
  });
}
