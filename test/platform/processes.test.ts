import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { openFileLimit, raise, requestShutdown } from '../../src/platform/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { pretendPlatform } from '../support/faults/platform-rules.ts';
import { needsPosix } from '../support/needs.ts';

test('reading the file limit on macOS makes no DNS lookups', needsPosix('resource limits'), (t) => {
  const { report } = process;
  const getReport = report.getReport.bind(report);
  const before = Reflect.get(report, 'excludeNetwork');
  const excluded: unknown[] = [];
  t.mock.method(report, 'getReport', () => {
    excluded.push(Reflect.get(report, 'excludeNetwork'));
    return getReport();
  });
  pretendPlatform(t, 'darwin');
  openFileLimit();
  assert.deepEqual(excluded, [true]);
  assert.equal(Reflect.get(report, 'excludeNetwork'), before);
});

test('Windows has no file limit, so no diagnostic report is generated to read it', (t) => {
  const { mock } = t.mock.method(process.report, 'getReport');
  pretendPlatform(t, 'win32');
  assert.equal(openFileLimit(), undefined);
  assert.equal(mock.callCount(), 0);
});

test('raising a signal on Windows runs its handler instead of ending the process', (t) => {
  const received: string[] = [];
  const { mock } = t.mock.method(process, 'kill', () => true);
  process.once('SIGBREAK', (signal) => received.push(signal));
  pretendPlatform(t, 'win32');
  raise('SIGBREAK');
  assert.deepEqual([received, mock.callCount()], [['SIGBREAK'], 0]);
});

test('a child on Windows is asked to stop through its channel, so that it can shut down', async (t) => {
  const program = "process.on('disconnect', () => process.exit(7)); process.send('ready')";
  const child = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'ignore', 'ignore', 'ipc'] });
  await once(child, 'message');
  pretendPlatform(t, 'win32');
  requestShutdown(child);
  assert.deepEqual(await once(child, 'exit'), [7, null]);
});

test('symbolic links still resolve after the log is opened on a pipe', needsPosix('symbolic links'), async (t) => {
  const dir = await scratchDirectory(t);
  mkdirSync(join(dir, 'store'));
  for (const file of ['first.cjs', 'store/second.cjs']) writeFileSync(join(dir, file), 'exports.at = __dirname;');
  symlinkSync('store', join(dir, 'link'));
  const program = fileURLToPath(new URL('./linked-package.ts', import.meta.url));
  assert.match(execFileSync(process.execPath, [program, dir], { encoding: 'utf8' }), /store$/);
});
