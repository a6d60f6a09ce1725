/** Builds and runs a copy of this checkout under Wine, with the Windows builds of Node.js and all native packages. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { CommandProcess, NO_EXTRA_CERTIFICATES, ROOT } from '../support/processes/command-process.js';
import { freePortRange } from '../support/processes/free-ports.js';

const NODE = process.env['WINDOWS_NODE'] ?? join(ROOT, '.setup/windows/node.exe');
const TIMEOUT_MS = 600_000;

const folder = mkdtempSync(join(tmpdir(), 'flotilla-wine-'));
const checkout = join(folder, 'my checkout');
const env = {
  ...NO_EXTRA_CERTIFICATES,
  WINEPREFIX: join(folder, 'prefix'),
  WINEDEBUG: '-all',
  // Keeps Wine from downloading .NET and a browser engine, and from adding desktop menus.
  WINEDLLOVERRIDES: 'mscoree,mshtml,winemenubuilder.exe=',
};

/** Returns the output. It goes through a file, because Node.js under Wine cannot write to a Unix pipe. */
async function run(...command: string[]): Promise<string> {
  const script = 'exec "$@" </dev/null >output 2>&1';
  const { code } = await new CommandProcess('sh', ['-c', script, 'sh', ...command], { env, cwd: folder }).result(
    TIMEOUT_MS,
  );
  const output = readFileSync(join(folder, 'output'), 'utf8');
  assert.equal(code, 0, `${command.join(' ')} failed (docs/internals/testing.md lists its programs):\n${output}`);
  return output;
}

/** Programs written in Go or Rust, such as esbuild, need this library of Windows 10. Wine 8 lacks it. */
async function addRandomLibrary(): Promise<void> {
  const library = join(env.WINEPREFIX, 'drive_c/windows/system32/bcryptprimitives.dll');
  if (existsSync(library)) return;
  writeFileSync(
    join(folder, 'library.def'),
    'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n',
  );
  await run('ld', '-m', 'i386pep', '--shared', '-e', '0', '-o', library, 'library.def');
}

before(async () => {
  const files = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
    cwd: ROOT,
    encoding: 'utf8',
  });
  for (const file of files.split('\0'))
    if (file !== '' && existsSync(join(ROOT, file))) cpSync(join(ROOT, file), join(checkout, file));
  const flags = ['--os=win32', '--cpu=x64', '--include=dev', '--ignore-scripts', '--prefer-offline'];
  execFileSync('npm', ['ci', ...flags], { cwd: checkout });
  await run('wine', 'winecfg', '-v', 'win10');
  await addRandomLibrary();
});
after(async () => {
  // Ends only the processes of this prefix.
  await new CommandProcess('wineserver', ['--kill'], { env }).result();
  rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
});

test('the build, a local cluster, backups, the offline tools and an embedded store work under Wine', async () => {
  const port = await freePortRange(3);
  assert.match(await run('wine', NODE, `Z:${checkout}/test/package/wine/smoke.mjs`, String(port)), /^passed/m);
});
