import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { Worker } from 'node:worker_threads';
import { ClassicLevel } from 'classic-level';
import { lockDirectory, lockDirectoryForReading } from '../../../src/storage/directory/index.ts';
import { scratchDirectory } from '../fixture.ts';

const require = createRequire(import.meta.url);
const LEVEL = JSON.stringify(require.resolve('classic-level'));
const MODULE = JSON.stringify(import.meta.resolve('../../../src/storage/directory/directory-lock.ts'));

/** Expressions that try to lock `path` and resolve to whether they did. */
const CURRENT_RELEASE = `import(${MODULE}).then((loaded) => loaded.lockDirectory(path)).then(Boolean)`;
const EARLIER_RELEASE = `new (require(${LEVEL}).ClassicLevel)(path).open().then(() => true, (error) => {
  if (error.cause.code !== 'LEVEL_LOCKED') throw error;
  return false;
})`;

async function locksInProcess(attempt: string, path: string): Promise<boolean> {
  const script = `const path = process.argv[1]; ${attempt}.then((isLocked) => console.log(String(isLocked)))`;
  return JSON.parse((await promisify(execFile)(process.execPath, ['-e', script, path])).stdout);
}

async function lockInThread(t: TestContext, path: string): Promise<{ worker: Worker; isLocked: boolean }> {
  const script = `const { parentPort, workerData: path } = require('node:worker_threads');
    ${CURRENT_RELEASE}.then((isLocked) => parentPort.postMessage(isLocked));
    setInterval(() => undefined, 60_000);`;
  const worker = new Worker(script, { eval: true, workerData: path, execArgv: [] });
  t.after(() => worker.terminate());
  const [isLocked] = await once(worker, 'message');
  return { worker, isLocked };
}

async function locked(t: TestContext) {
  const directory = await scratchDirectory(t);
  const path = join(directory, 'lock');
  const lock = await lockDirectory(path);
  assert.ok(lock);
  t.after(() => lock.release());
  return { directory, path, lock };
}

test('the lock survives copying, reading and failed lock attempts in its own process', async (t) => {
  const { directory, path, lock } = await locked(t);
  const elsewhere = await scratchDirectory(t);
  cpSync(directory, join(elsewhere, 'copy'), { recursive: true });
  readFileSync(join(path, 'LOCK'));
  symlinkSync(directory, join(elsewhere, 'link'));
  assert.equal(await lockDirectory(join(elsewhere, 'link', 'lock')), undefined);
  assert.equal(await lockDirectoryForReading(path), undefined);
  assert.equal((await lockInThread(t, path)).isLocked, false);
  await assert.rejects(new ClassicLevel(path).open());

  assert.equal(await locksInProcess(CURRENT_RELEASE, path), false);
  assert.equal(await locksInProcess(EARLIER_RELEASE, path), false);
  assert.equal(await locksInProcess(CURRENT_RELEASE, join(elsewhere, 'copy', 'lock')), true);
  await lock.release();
  assert.equal(await locksInProcess(EARLIER_RELEASE, path), true);
});

test('deleting the lock file does not admit a second owner', async (t) => {
  const { path } = await locked(t);
  rmSync(path, { recursive: true });
  assert.equal(await lockDirectoryForReading(path), undefined);
  assert.equal(await locksInProcess(CURRENT_RELEASE, path), false);
});

test('a terminated worker thread releases its lock', async (t) => {
  const path = join(await scratchDirectory(t), 'lock');
  const { worker, isLocked } = await lockInThread(t, path);
  assert.equal(isLocked, true);
  assert.equal(await lockDirectory(path), undefined);
  await worker.terminate();
  assert.equal((await lockInThread(t, path)).isLocked, true);
});

test('a crash releases the lock while a child of the owner is still running', async (t) => {
  const path = join(await scratchDirectory(t), 'lock');
  const script = `const path = process.argv[1]; ${CURRENT_RELEASE}.then(() =>
    console.log(String(require('node:child_process').spawn('sleep', ['600'], { stdio: 'ignore' }).pid)))`;
  const owner = spawn(process.execPath, ['-e', script, path], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(() => owner.kill('SIGKILL'));
  const [childPid] = await once(owner.stdout, 'data');
  t.after(() => process.kill(Number(childPid), 'SIGKILL'));
  assert.equal(await lockDirectory(path), undefined);
  owner.kill('SIGKILL');
  await once(owner, 'exit');
  const lock = await lockDirectory(path);
  assert.ok(lock);
  await lock.release();
});

test('a read lock excludes writers, and needs neither a lock file nor write permission', async (t) => {
  const { directory, path, lock } = await locked(t);
  await lock.release();
  chmodSync(join(path, 'LOCK'), 0o400);
  const reader = await lockDirectoryForReading(path);
  assert.ok(reader);
  chmodSync(join(path, 'LOCK'), 0o600);
  assert.equal(await lockDirectory(path), undefined);
  assert.equal(await locksInProcess(EARLIER_RELEASE, path), false);
  await reader.release();

  rmSync(path, { recursive: true });
  const withoutFile = await lockDirectoryForReading(path);
  assert.ok(withoutFile);
  assert.deepEqual(readdirSync(directory), []);
  assert.equal(await lockDirectory(path), undefined);
  await withoutFile.release();
});
