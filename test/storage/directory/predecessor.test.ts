/** Tests how a node handles data that is unsafe to vote with, both as a cluster member and as a single node. */
import assert from 'node:assert/strict';
import { copyFile, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { actorId, FlotillaError, type Member } from '../../../src/base/index.ts';
import { KnownMembers } from '../../../src/storage/directory/known-members.ts';
import { listQuarantineDirectories, type NodeDirectory, openNodeDirectory } from '../../../src/storage/index.ts';
import { nodeDisk } from '../../../src/storage/level/node-disk.ts';
import { append, CLUSTER, groupPath, membersOf, newNode, openNode, RecordChain, scratchDirectory } from '../fixture.ts';

const BOOT = { bootCounter: 4, bootId: '0123456789abcdef' };
const others = membersOf(2, 3);

function open(dataDir: string, hasPeers = false): Promise<NodeDirectory> {
  return openNodeDirectory({ dataDir, actor: actorId(1), hasPeers });
}

/** Creates a stopped member of a three-node cluster that has recorded its peers. */
async function memberOfThree(t: TestContext): Promise<{ dir: string; path: string; instance: string; secret: string }> {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir);
  await node.storage.persist(append(new RecordChain().addMany(3)));
  const { identity } = node.directory;
  const self: Member = { actor: actorId(1), instance: identity.instance, address: '127.0.0.1:3001' };
  await node.directory.updateMembers(CLUSTER, self, { members: [self, ...others], vouchers: [] });
  await node.directory.recordStamped();
  await node.close();
  return { dir, path: join(dir, 'node-1'), instance: identity.instance, secret: identity.secret };
}

test('a resync quarantines the Raft groups and records the old identity as predecessor', async (t) => {
  const { dir, path, instance, secret } = await memberOfThree(t);
  const directory = await open(dir);
  const quarantinePath = await directory.resync(new FlotillaError('DATA_LOSS', 'the marker is gone'));
  assert.equal(quarantinePath, join(path, 'damaged-1'));
  const { identity } = directory;
  assert.notEqual(identity.instance, instance);
  assert.equal(identity.clusterId, undefined);
  assert.deepEqual(identity.predecessor, {
    clusterId: CLUSTER,
    instance,
    secret,
    members: others,
    reason: 'the marker is gone',
  });
  assert.deepEqual(await readdir(join(path, 'groups')), []);
  await directory.close();
  const again = await open(dir);
  assert.equal(again.identity.instance, identity.instance);
  assert.deepEqual(again.identity.predecessor, identity.predecessor);
  await again.close();
});

test('a resync keeps previously quarantined data', async (t) => {
  const { dir, path } = await memberOfThree(t);
  const directory = await open(dir);
  await directory.resync(new FlotillaError('DATA_LOSS', 'once'));
  await directory.close();
  const node = await newNode(t, dir);
  assert.equal(node.directory.identity.predecessor, undefined, 'joining clears the predecessor');
  const self = { actor: actorId(1), instance: node.directory.identity.instance, address: '127.0.0.1:3001' };
  await node.directory.updateMembers(CLUSTER, self, { members: [self, ...others], vouchers: [] });
  await node.close();
  const again = await open(dir);
  await again.resync(new FlotillaError('DATA_LOSS', 'twice'));
  await again.close();
  assert.deepEqual(
    (await readdir(path)).filter((name) => name.startsWith('damaged-')),
    ['damaged-1', 'damaged-2'],
  );
});

test('startup keeps Raft groups that were quarantined just before a crash', async (t) => {
  const { dir, path, instance } = await memberOfThree(t);
  await rename(join(path, 'groups'), join(path, 'damaged-1'));
  const { identity, close } = await opened(dir);
  await close();
  assert.equal(identity.predecessor?.instance, instance);
  assert.deepEqual(await listQuarantineDirectories(path), [{ path: join(path, 'damaged-1'), groups: [1] }]);
});

test('a node without peers refuses to resync, changes nothing and suggests recovery tools', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir);
  const { directory } = node;
  const self = { actor: actorId(1), instance: directory.identity.instance, address: '127.0.0.1:3001' };
  await directory.updateMembers(CLUSTER, self, { members: [self], vouchers: [] });
  const before = directory.identity;
  await assert.rejects(directory.resync(new FlotillaError('DATA_LOSS', 'record 7 is missing')), {
    code: 'DATA_LOSS',
    message: /record 7 is missing.*flotilla verify.*flotilla restore.*recovery\.md/,
  });
  assert.deepEqual(directory.identity, before);
});

test('a node with known peers resyncs if it loses its identity or its Raft groups', async (t) => {
  const damages: Readonly<Record<string, (path: string) => Promise<void>>> = {
    'identity removed': (path) => rm(join(path, 'identity')),
    'identity corrupted': (path) => writeFile(join(path, 'identity'), 'x'),
    'groups removed': (path) => rm(join(path, 'groups'), { recursive: true }),
    'group removed': (path) => rm(join(path, 'groups', '1'), { recursive: true }),
  };
  for (const [name, damage] of Object.entries(damages)) {
    const { dir, path, instance, secret } = await memberOfThree(t);
    await damage(path);
    const { identity, close } = await opened(dir);
    assert.equal(identity.predecessor?.instance, instance, name);
    assert.equal(identity.predecessor?.secret, secret, `${name}: the predecessor's key is kept`);
    assert.equal(identity.predecessor?.clusterId, CLUSTER, name);
    await close();
  }
});

async function opened(dir: string): Promise<{ identity: NodeDirectory['identity']; close: () => Promise<void> }> {
  const directory = await open(dir);
  return { identity: directory.identity, close: () => directory.close() };
}

test('a node does not resync in the directory of another actor', async (t) => {
  const { dir, path } = await memberOfThree(t);
  await rename(path, join(dir, 'node-2'));
  await rm(join(dir, 'node-2', 'identity'));
  await assert.rejects(openNodeDirectory({ dataDir: dir, actor: actorId(2), hasPeers: true }), {
    code: 'FOREIGN_NODE',
  });
});

test('ignores the contents of the lock directory', async (t) => {
  const { dir, path } = await memberOfThree(t);
  for (const name of ['LOCK', 'CURRENT', 'MANIFEST-000002']) await writeFile(join(path, 'lock', name), 'garbage');
  const directory = await open(dir);
  await assert.rejects(open(dir), { code: 'INVALID_ARGUMENT', message: /already running/ });
  await directory.close();
});

test('openStorage rejects an outdated copy of the hard state', async (t) => {
  const { dir } = await memberOfThree(t);
  const copy = join(await scratchDirectory(t), 'hard-state');
  const hardState = join(groupPath(dir), 'hard-state');
  await copyFile(hardState, copy);
  const node = await openNode(t, dir);
  await node.directory.recordStamped();
  await node.close();
  await copyFile(copy, hardState);
  await assert.rejects(openNode(t, dir), { code: 'DATA_LOSS', message: /hard-state is an outdated copy/ });
});

test('persists the boot counters of peers, and treats a corrupt known-members file as empty', async (t) => {
  const { path, instance, secret } = await memberOfThree(t);
  const [two, three] = others;
  assert.ok(two !== undefined && three !== undefined);
  const known = await KnownMembers.open(nodeDisk, path);
  assert.equal(known.lastBoot(two.instance)?.bootCounter, 0);
  await known.recordBoot(two.instance, BOOT);
  const self = { actor: actorId(1), instance, secret, address: '127.0.0.1:3001' };
  await known.recordBoot('f'.repeat(32), { ...BOOT, bootCounter: 9 });
  const newcomer = { actor: actorId(4), instance: 'f'.repeat(32), address: '127.0.0.1:3004' };
  await known.updateMembers(CLUSTER, self, { members: [self, ...others, newcomer], vouchers: [] });
  const again = await KnownMembers.open(nodeDisk, path);
  assert.deepEqual(
    [two, three, newcomer].map((member) => again.lastBoot(member.instance)?.bootCounter),
    [4, 0, 9],
  );
  await writeFile(join(path, 'known-members'), 'nonsense');
  assert.equal((await KnownMembers.open(nodeDisk, path)).cluster, undefined);
});
