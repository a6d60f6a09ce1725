import assert from 'node:assert/strict';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { open, type Store } from '../../src/node/index.ts';
import { textsOf } from '../support/in-memory.ts';
import { withCluster } from '../support/processes/cluster.ts';
import { CommandProcess, ROOT } from '../support/processes/command-process.ts';
import { until } from '../support/until.ts';

const scratch = mkdtempSync(join(tmpdir(), 'flotilla-ownership-'));
after(() => rmSync(scratch, { recursive: true, force: true }));
const newDirectory = (): string => mkdtempSync(join(scratch, 'data-'));
const write = ({ client }: Store, data: string) => client.produce({ namespace: '/a', data });
const remove = (path: string): void => rmSync(path, { recursive: true });
const LOST = { code: 'FOREIGN_NODE', message: /was deleted, moved or replaced while the node was running/ };

function contentsOf(folder: string): Record<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  const contentOf = (path: string): string => (statSync(path).isFile() ? readFileSync(path, 'base64') : '');
  return Object.fromEntries(names.map((name) => [name, contentOf(join(folder, name))]));
}

test('a store keeps its directory lock after the application copies the directory', async () => {
  const dataDir = newDirectory();
  await using store = await open({ dataDir });
  await write(store, 'before');
  cpSync(dataDir, newDirectory(), { recursive: true });
  const verify = new CommandProcess(process.execPath, [join(ROOT, 'cli/flotilla.cjs'), 'verify', '-d', dataDir]);
  assert.match((await verify.result()).stderr, /is running on/);
  const server = new CommandProcess(process.execPath, [join(ROOT, 'cli/flotilla.cjs'), '-p', '0', '-d', dataDir]);
  assert.match((await server.result()).stderr, /already running/);
  await write(store, 'after');
  assert.deepEqual(await textsOf(store.client.read()), ['before', 'after']);
});

const LOSSES: Record<string, (dataDir: string) => void> = {
  'directory is deleted': remove,
  'directory is renamed': (dataDir) => renameSync(dataDir, `${dataDir}-moved`),
  'lock file is deleted': (dataDir) => remove(join(dataDir, 'node-1/lock/LOCK')),
  'groups directory is recreated': (dataDir) => {
    remove(join(dataDir, 'node-1/groups'));
    mkdirSync(join(dataDir, 'node-1/groups'));
  },
};

for (const [loss, cause] of Object.entries(LOSSES)) {
  test(`a store whose ${loss} acknowledges nothing more and reports a fatal error`, async () => {
    const dataDir = newDirectory();
    await using store = await open({ dataDir });
    await write(store, 'before');
    cause(dataDir);
    const lostMs = performance.now();
    await until('writes no longer share the previous check', () => performance.now() - lostMs > 1);
    // A background task may detect the loss first, in which case the write is never sent.
    await assert.rejects(write(store, 'after'), { code: /^(OUTCOME_UNKNOWN|STORE_CLOSED)$/ });
    await assert.rejects(store.closed, LOST);
    await assert.rejects(write(store, 'later'), { code: 'STORE_CLOSED' });
  });
}

test('closing a store reports that its directory is gone, and the path can be used again', async () => {
  const dataDir = newDirectory();
  const store = await open({ dataDir });
  await write(store, 'deleted');
  remove(dataDir);
  await store.close();
  await assert.rejects(store.closed, LOST);
  await using reopened = await open({ dataDir });
  await write(reopened, 'new');
  assert.deepEqual(await textsOf(reopened.client.read()), ['new']);
});

test('a store leaves the files of a directory that replaced its own untouched', async () => {
  const dataDir = newDirectory();
  await using store = await open({ dataDir });
  await write(store, 'before');
  // Replace the directory with a copy, so that every path that the store could write to still exists.
  renameSync(dataDir, `${dataDir}-moved`);
  cpSync(`${dataDir}-moved`, dataDir, { recursive: true });
  const before = contentsOf(dataDir);
  await Promise.allSettled([write(store, 'after'), store.client.createStream('other')]);
  await store.close();
  assert.deepEqual(contentsOf(dataDir), before);
  await assert.rejects(store.closed, LOST);
  await using successor = await open({ dataDir });
  assert.deepEqual(await textsOf(successor.client.read()), ['before']);
});

test(
  'an idle server exits with an error when its directory is moved',
  withCluster({ nodes: 1 }, async (cluster) => {
    await cluster.start();
    const path = join(cluster.dataDir, 'node-1');
    renameSync(path, `${path}-moved`);
    const { code, signal } = await cluster.node(1).end();
    assert.deepEqual([code === 0, signal], [false, null]);
    assert.match(readFileSync(cluster.node(1).logPath, 'utf8'), LOST.message);
  }),
);
