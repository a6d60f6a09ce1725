/**
 * `node scripts/try-grpc.ts [VERSION]` runs the tests that depend on the internals of grpc-js (ADR 26) against its
 * newest release, or against VERSION. It installs and builds in a temporary copy, so this checkout does not change.
 * Requires git and the npm registry.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const PACKAGE = '@grpc/grpc-js';
const TESTS = [
  'test/grpc-transport',
  'test/grpc',
  'test/contract/client.slow.test.ts',
  'test/features/auth/tls.slow.test.ts',
  'test/smoke/security.slow.test.ts',
];

const [version = 'latest'] = process.argv.slice(2);
const copy = mkdtempSync(join(tmpdir(), 'flotilla-grpc-'));
process.once('exit', () => rmSync(copy, { recursive: true, force: true }));
// By default, Ctrl-C would skip the exit listener.
process.once('SIGINT', () => process.exit(130));

const listing = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
for (const path of execFileSync('git', listing, { cwd: ROOT, encoding: 'utf8' }).split('\0'))
  if (path !== '' && existsSync(join(ROOT, path))) cpSync(join(ROOT, path), join(copy, path));

run('npm', [
  'install',
  '--package-lock-only',
  '--save-exact',
  '--ignore-scripts',
  '--no-audit',
  `${PACKAGE}@${version}`,
]);
run(process.execPath, ['scripts/setup.ts']);
run('npm', ['ls', PACKAGE]);
run(process.execPath, ['test/run.ts', ...TESTS]);

function run(program: string, args: string[]): void {
  const { status, error } = spawnSync(program, args, { cwd: copy, stdio: 'inherit' });
  if (error !== undefined) throw error;
  if (status !== 0) process.exit(status ?? 1);
}
