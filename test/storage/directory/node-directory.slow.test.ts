import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, cp, mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { crc32 } from 'node:zlib';
import { actorId, VERSION_4, VERSION_5 } from '../../../src/base/index.ts';
import { type Disk, type NodeDirectory, nodeDisk, openNodeDirectory } from '../../../src/storage/index.ts';
import { needsLinux, needsPosix } from '../../support/needs.ts';
import {
  afterwards,
  append,
  GROUP,
  membershipOf,
  membersOf,
  newNode,
  openNode,
  RecordChain,
  scratchDirectory,
} from '../fixture.ts';

function open(dataDir: string, actor = 1, hasPeers = false): Promise<NodeDirectory> {
  return openNodeDirectory({ dataDir, actor: actorId(actor), hasPeers });
}

/** Returns the data directory of a node that formed a cluster, wrote three records and stopped. */
async function formed(t: TestContext): Promise<string> {
  const dir = await scratchDirectory(t);
  const node = await newNode(t, dir);
  await node.storage.persist(append(new RecordChain().addMany(3)));
  await node.close();
  return dir;
}

async function holdInChild(t: TestContext, dataDir: string): Promise<ReturnType<typeof spawn>> {
  const script = fileURLToPath(new URL('./lock-holder.ts', import.meta.url));
  const child = spawn(process.execPath, [script, dataDir], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.after(() => child.kill('SIGKILL'));
  assert.ok(child.stdout);
  const lines = createInterface({ input: child.stdout });
  const [line] = await once(lines, 'line');
  assert.equal(line, 'open');
  return child;
}

test('writes the known-members file through the disk wrapper that manages the ballast', async (t) => {
  const written: string[] = [];
  const ballasted: Disk = {
    ...nodeDisk,
    writeFile: (path, content) => nodeDisk.writeFile(path, content).then(() => void written.push(path)),
  };
  const dataDir = await scratchDirectory(t);
  const directory = await openNodeDirectory({ dataDir, actor: actorId(1), hasPeers: true, ballasted });
  const self = { actor: actorId(1), instance: directory.identity.instance, address: '127.0.0.1:3001' };
  await directory.updateMembers('c'.repeat(32), self, { members: [self], vouchers: [] });
  await directory.close();
  assert.deepEqual(written, [join(directory.path, 'known-members.tmp')]);
});

test('the first start creates the directory, accessible only to its owner', needsPosix('file modes'), async (t) => {
  const dir = join(await scratchDirectory(t), 'a', 'b');
  const directory = await open(dir);
  const { actor, instance, bootCounter, clusterId, promised } = directory.identity;
  assert.deepEqual(
    { actor, bootCounter, clusterId, promised },
    { actor: 1, bootCounter: 1, clusterId: undefined, promised: undefined },
  );
  assert.match(instance, /^[0-9a-f]{32}$/);
  assert.equal((await stat(join(dir, 'node-1'))).mode & 0o777, 0o700);
  await directory.close();
});

test('several nodes can create a shared data directory concurrently', async (t) => {
  for (let round = 0; round < 20; round++) {
    const dir = join(await scratchDirectory(t), 'a', 'b');
    const directories = await Promise.all([1, 2, 3, 4].map((actor) => open(dir, actor, true)));
    for (const directory of directories) await directory.close();
  }
});

test('each start increments the boot counter and keeps the rest of the identity', async (t) => {
  const dir = await scratchDirectory(t);
  const first = await open(dir);
  const promised = membersOf(1, 2, 3);
  await first.promise(promised);
  await first.close();
  const second = await open(dir);
  assert.equal(second.identity.bootCounter, 2);
  assert.equal(second.identity.instance, first.identity.instance);
  assert.deepEqual(second.identity.promised, promised);
  await second.close();
});

test('the set of founders cannot change once the node has promised it', async (t) => {
  const directory = await open(await scratchDirectory(t));
  afterwards(t, () => directory.close());
  await directory.promise(membersOf(1, 2));
  await directory.promise(membersOf(2, 1));
  await assert.rejects(directory.promise(membersOf(1, 2, 3)), /must not change/);
  await assert.rejects(
    directory.promise(membersOf(1, 2).map((member) => ({ ...member, instance: 'f'.repeat(32) }))),
    /must not change/,
  );
});

test('joining a cluster requires the Raft groups to exist', async (t) => {
  const dir = await scratchDirectory(t);
  const node = await openNode(t, dir);
  await assert.rejects(node.directory.joinCluster('a'.repeat(32)), /groups must be created before/);
  await node.storage.createGroup({
    group: GROUP,
    incarnation: 'b'.repeat(32),
    machine: 'stream',
    membership: membershipOf(1),
  });
  await node.directory.joinCluster('a'.repeat(32));
  await node.directory.joinCluster('a'.repeat(32));
  await assert.rejects(node.directory.joinCluster('b'.repeat(32)), /already belongs to cluster/);
  await node.close();
  assert.equal((await openNode(t, dir)).directory.identity.clusterId, 'a'.repeat(32));
});

test('rejects opening a directory twice in one process', async (t) => {
  const dir = await scratchDirectory(t);
  const directory = await open(dir);
  await assert.rejects(open(dir), {
    code: 'INVALID_ARGUMENT',
    message: /actor 1 is already running on .* in this same process/,
  });
  const other = await open(dir, 2, true);
  await other.close();
  await directory.close();
  await (await open(dir)).close();
});

test('a second process cannot open the directory until the first is killed', async (t) => {
  const dir = await scratchDirectory(t);
  const child = await holdInChild(t, dir);
  await assert.rejects(open(dir), { code: 'INVALID_ARGUMENT', message: /actor 1 is already running on .*/ });
  child.kill('SIGKILL');
  await once(child, 'exit');
  const directory = await open(dir);
  assert.equal(directory.identity.bootCounter, 2, 'the rejected start was not counted');
  await directory.close();
});

test('rejects an unwritable directory', needsLinux('/proc'), async (t) => {
  const dir = await scratchDirectory(t);
  await writeFile(join(dir, 'file'), '');
  await assert.rejects(open(join(dir, 'file')), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(open(join(dir, 'file', 'below')), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(open('/proc/flotilla'), { code: 'INVALID_ARGUMENT', message: /can't be written: .*--data-dir/ });
});

test('rejects the directory of another actor', async (t) => {
  const dir = await formed(t);
  await cp(join(dir, 'node-1'), join(dir, 'node-2'), { recursive: true });
  await assert.rejects(open(dir, 2), { code: 'FOREIGN_NODE', message: /folder of actor 1, not of actor 2/ });
});

test('rejects a corrupt identity file', async (t) => {
  const dir = await formed(t);
  const path = join(dir, 'node-1', 'identity');
  const sound = await readFile(path);
  for (let offset = 0; offset < sound.length - 1; offset += 5) {
    const damaged = Buffer.from(sound);
    damaged[offset] = (damaged[offset] ?? 0) ^ 1;
    await writeFile(path, damaged);
    await assert.rejects(open(dir), { code: 'FOREIGN_NODE', message: /identity is corrupt/ }, `byte ${offset}`);
  }
  await writeFile(path, '');
  await assert.rejects(open(dir), { code: 'FOREIGN_NODE' });
  await writeFile(path, sound);
  await (await open(dir)).close();
});

test('the identity format follows the cluster version, and concurrent changes do not lower it', async (t) => {
  const dir = await formed(t);
  const directory = await open(dir);
  await directory.recordVersion(VERSION_4);
  assert.deepEqual([directory.identity.format, directory.requiredVersion], [2, VERSION_4]);
  await Promise.all([
    directory.recordVersion(VERSION_5),
    directory.recordStamped(),
    directory.recordVersion(VERSION_4),
  ]);
  await directory.close();
  const reopened = await open(dir);
  await reopened.close();
  assert.deepEqual([reopened.identity.format, reopened.requiredVersion], [3, VERSION_5]);
});

test('rejects an identity file in a newer format', async (t) => {
  const dir = await formed(t);
  const line = '{"format":10,"actor":1}';
  await writeFile(join(dir, 'node-1', 'identity'), `${line}\n${crc32(line).toString(16).padStart(8, '0')}\n`);
  await assert.rejects(open(dir), {
    code: 'FOREIGN_NODE',
    message: /has format 10; this version reads formats 1 to 9/,
  });
});

test('rejects an identity without data, and data without an identity', async (t) => {
  const dir = await formed(t);
  const node = join(dir, 'node-1');
  await rename(join(node, 'groups'), join(node, 'elsewhere'));
  await assert.rejects(open(dir), { code: 'FOREIGN_NODE', message: /its data is missing/ });
  await rename(join(node, 'elsewhere'), join(node, 'groups'));
  await rm(join(node, 'identity'));
  await assert.rejects(open(dir), { code: 'FOREIGN_NODE', message: /identity file is missing/ });
});

test('openStorage rejects existing records if the identity has no cluster id', async (t) => {
  const dir = await formed(t);
  const other = await scratchDirectory(t);
  await (await open(other)).close();
  await cp(join(other, 'node-1', 'identity'), join(dir, 'node-1', 'identity'));
  await assert.rejects(openNode(t, dir), { code: 'FOREIGN_NODE', message: /belongs to no cluster/ });
});

test('rejects a new node without peers if the directory holds only other actors', async (t) => {
  const dir = await scratchDirectory(t);
  await (await open(dir, 3, true)).close();
  await (await open(dir, 2, true)).close();
  await assert.rejects(open(dir, 1), {
    code: 'INVALID_ARGUMENT',
    message: /holds the data of actors 2, 3 but not of actor 1: .*--actor-id 2/,
  });
  await assert.rejects(stat(join(dir, 'node-1')), 'no directory was created');
  await (await open(dir, 2)).close();
  await (await open(dir, 1, true)).close();
});

test('accepts a directory that other users can write to', async (t) => {
  const dir = await formed(t);
  await chmod(join(dir, 'node-1'), 0o775);
  await (await open(dir)).close();
});

test('creates a new identity after a crash before the first one was written', async (t) => {
  const dir = await scratchDirectory(t);
  await mkdir(join(dir, 'node-1', 'lock'), { recursive: true });
  const directory = await open(dir);
  assert.equal(directory.identity.bootCounter, 1);
  await directory.close();
});
