import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { run } from './packed-package.ts';

/** Installs packages into an empty project, which is removed when the tests end. Returns its directory. */
export async function projectWith(packages: readonly string[]): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-tools-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  writeFileSync(join(folder, 'package.json'), '{"private":true,"type":"module"}');
  await install(folder, packages);
  return folder;
}

export async function install(cwd: string, packages: readonly string[]): Promise<void> {
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline', '--no-engine-strict'];
  await run('npm', ['install', ...flags, ...packages], { cwd });
}
