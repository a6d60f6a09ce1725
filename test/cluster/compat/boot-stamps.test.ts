import assert from 'node:assert/strict';
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { importFrom } from '../../../scripts/compat/checkout-modules.ts';
import { actorId, groupId, term } from '../../../src/base/index.ts';
import * as currentCluster from '../../../src/cluster/index.ts';
import { systemClock } from '../../../src/raft-group/index.ts';
import { readIdentity } from '../../../src/storage/directory/index.ts';
import * as currentStorage from '../../../src/storage/index.ts';
import { CLUSTER, copyOf, INCARNATION, membershipOf, RecordChain, scratchDirectory } from '../../storage/fixture.ts';
import { LAST_RELEASE, releaseBuild } from './release-build.ts';

type Release = typeof currentStorage & Pick<typeof currentCluster, 'MACHINES'>;

const CURRENT: Release = { ...currentStorage, MACHINES: currentCluster.MACHINES };
const RETIRED = groupId(3);

async function load(commit: string): Promise<Release> {
  const root = await releaseBuild(commit);
  const { MACHINES } = await importFrom<typeof currentCluster>(root, 'src/cluster/index.ts');
  return { ...(await importFrom<typeof currentStorage>(root, 'src/storage/index.ts')), MACHINES };
}

/** A data directory that different releases use alternately. */
class SharedDirectory {
  private readonly context: TestContext;
  private readonly chains = [new RecordChain(), new RecordChain(), new RecordChain()];
  dataDir: string;

  constructor(context: TestContext, dataDir: string) {
    this.context = context;
    this.dataDir = dataDir;
  }

  /**
   * Runs a release, then continues from a copy of the files as a kill would leave them: during startup, or after a
   * journaled append.
   */
  async run(release: Release, { isKilledInStartup = false } = {}): Promise<void> {
    const directory = await release.openNodeDirectory({ dataDir: this.dataDir, actor: actorId(1), hasPeers: false });
    try {
      const storage = await release.openStorage({ directory, clock: systemClock, machines: release.MACHINES });
      if (directory.identity.clusterId === undefined) {
        for (const group of [...this.chains.keys(), RETIRED].map(groupId)) {
          await storage.createGroup({
            group,
            incarnation: INCARNATION,
            machine: 'stream',
            membership: membershipOf(1),
          });
          await storage.persist([{ group, records: [], hardState: { term: term(1), vote: undefined } }]);
        }
        await directory.joinCluster(CLUSTER);
        await storage.retireGroup(RETIRED);
      }
      for (const [id, { tail }] of this.chains.entries())
        assert.equal(storage.group(groupId(id)).recovered.tail.index, tail.index);
      if (!isKilledInStartup) {
        // The method has another name in the earlier releases.
        await (directory.recordStamped ?? Reflect.get(directory, 'noteStamped')).call(directory);
        await storage.persist(this.chains.map((chain, id) => ({ group: groupId(id), records: [chain.add()] })));
      }
      this.dataDir = await copyOf(this.context, this.dataDir);
      await storage.close();
    } finally {
      await directory.close();
    }
  }

  /** Opens the storage without incrementing the boot counter, as `repair` and `cluster recover` do. */
  async runTool({ openStorage, MACHINES: machines }: Release): Promise<void> {
    const path = join(this.dataDir, 'node-1');
    const identity = (await readIdentity(path)) ?? assert.fail();
    const directory = { path, groupsPath: join(path, 'groups'), identity };
    await (await openStorage({ directory, clock: systemClock, machines })).close();
  }
}

test('the last release and this one can take turns on a data directory without a false DATA_LOSS', async (t) => {
  const released = await load(LAST_RELEASE);
  const shared = new SharedDirectory(t, await scratchDirectory(t));
  for (const release of [released, CURRENT, CURRENT, released, released, CURRENT]) await shared.run(release);
  await shared.run(released, { isKilledInStartup: true });
  await shared.run(CURRENT);
  await shared.runTool(released);
  await shared.run(CURRENT);
  await shared.run(released);
  await shared.run(CURRENT, { isKilledInStartup: true });
  await shared.run(CURRENT);
});

for (const commit of [
  LAST_RELEASE,
  '38104ce',
  'ef64fd6',
  '5289e1b',
  '68dee4a',
  'd3fca2f',
  '1e824f7',
  '9d5ed7a',
  'ad8c9e0',
]) {
  test(`a stale file from ${commit} is detected if it is put back after this release has run`, async (t) => {
    const shared = new SharedDirectory(t, await scratchDirectory(t));
    await shared.run(await load(commit));
    const old = await copyOf(t, shared.dataDir);
    await shared.run(CURRENT);
    const upgraded = shared.dataDir;
    for (const names of [['journal', 'journal.marker'], ['1/marker', '1/segments'], ['3.tombstone']]) {
      shared.dataDir = await copyOf(t, upgraded);
      for (const path of names.map((name) => join('node-1/groups', name))) {
        await rm(join(shared.dataDir, path), { recursive: true });
        await cp(join(old, path), join(shared.dataDir, path), { recursive: true });
      }
      // A failed start must not cause the file to be accepted the next time.
      for (let attempt = 0; attempt < 6; attempt++)
        await assert.rejects(shared.run(CURRENT), { code: 'DATA_LOSS', message: /outdated copy/ }, `${names}`);
    }
  });
}
