import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type Children, run } from './run.ts';

interface LockedPackage {
  readonly version?: string;
  readonly integrity?: string;
  readonly optional?: boolean;
  readonly os?: string[];
  readonly cpu?: string[];
  readonly libc?: string[];
}

/**
 * Returns the reason for an install, or undefined if node_modules matches the lockfile. npm writes
 * node_modules/.package-lock.json last, so an interrupted install looks like no install at all.
 */
export function installState(root: string): string | undefined {
  const wanted = readLockfile(join(root, 'package-lock.json'));
  if (wanted === undefined) throw new Error('package-lock.json is missing or invalid; restore it with git');
  const installed = readLockfile(join(root, 'node_modules', '.package-lock.json'));
  if (installed === undefined) return 'none are installed';
  const settled = readStamp(root) === stampFor(root);
  for (const [path, entry] of Object.entries(wanted.packages)) {
    if (path === '') continue;
    const present = installed.packages[path];
    if (present === undefined) {
      // Ignore optional packages that npm skipped on purpose, such as another platform's binary. The stamp file shows
      // that npm has already processed this lockfile.
      if (entry.optional === true && (settled || !fitsPlatform(entry))) continue;
      return `${nameOf(path)} is missing`;
    }
    if (present.version !== entry.version || present.integrity !== entry.integrity) {
      return `${nameOf(path)} is at ${present.version}, expected ${entry.version}`;
    }
  }
  const extra = Object.keys(installed.packages).find((path) => wanted.packages[path] === undefined);
  return extra === undefined ? undefined : `${nameOf(extra)} is not in the lockfile`;
}

/**
 * Runs `npm ci`. It passes `--include=dev` because NODE_ENV=production would omit the compiler, and `--ignore-scripts`
 * because no dependency needs its install script.
 */
export async function install(root: string, children: Children): Promise<void> {
  const [command, ...first] = npmCommand();
  const code = await run(
    command,
    [...first, 'ci', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'],
    {
      cwd: root,
      children,
    },
  );
  if (code !== 0) throw new Error('npm ci failed; see its output above and check that the registry is reachable');
  mkdirSync(join(root, '.setup'), { recursive: true });
  writeFileSync(stampPath(root), stampFor(root));
}

function fitsPlatform(entry: LockedPackage): boolean {
  // Only npm can determine whether the libc matches, so rely on the stamp file in that case.
  if (entry.libc !== undefined) return false;
  return allows(entry.os, process.platform) && allows(entry.cpu, process.arch);
}

function allows(list: string[] | undefined, value: string): boolean {
  if (list === undefined) return true;
  if (list.includes(`!${value}`)) return false;
  return list.includes(value) || list.every((item) => item.startsWith('!'));
}

function stampPath(root: string): string {
  return join(root, '.setup', 'installed');
}

function stampFor(root: string): string {
  const lockfile = createHash('sha256')
    .update(readFileSync(join(root, 'package-lock.json')))
    .digest('hex');
  return `${lockfile} ${process.platform} ${process.arch}\n`;
}

function readStamp(root: string): string | undefined {
  return existsSync(stampPath(root)) ? readFileSync(stampPath(root), 'utf8') : undefined;
}

function nameOf(path: string): string {
  return path.slice(path.lastIndexOf('node_modules/') + 'node_modules/'.length);
}

function readLockfile(path: string): { packages: Record<string, LockedPackage> } | undefined {
  try {
    return JSON.parse(readFileSync(path, 'utf8'));
  } catch {
    return undefined;
  }
}

/**
 * Returns the npm that started this process, or else the one installed with this Node.js, or else the one on the PATH.
 */
export function npmCommand(): [string, ...string[]] {
  const starter = process.env['npm_execpath'];
  if (starter !== undefined && /^np[mx]-cli\.js$/.test(basename(starter))) {
    return [process.execPath, join(dirname(starter), 'npm-cli.js')];
  }
  // On Windows, `npm` is a batch file that needs a shell, so prefer npm-cli.js, which is next to node.exe instead of in
  // lib.
  const isWindows = process.platform === 'win32';
  const beside = join(dirname(process.execPath), isWindows ? '.' : '../lib', 'node_modules/npm/bin/npm-cli.js');
  if (existsSync(beside)) return [process.execPath, beside];
  return isWindows ? ['cmd.exe', '/d', '/c', 'npm'] : ['npm'];
}
