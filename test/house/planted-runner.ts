/** Runs a copy of the test runner on planted test files. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';

export const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));
export const testFile = (...lines: string[]): string => ["import { test } from 'node:test';", ...lines, ''].join('\n');
export const PASSES = testFile("test('passes', () => {});");
export const FAILS = testFile("test('fails', () => {", "  throw new Error('on purpose');", '});');

export function plant(context: TestContext, files: Readonly<Record<string, string>>): string {
  const house = mkdtempSync(join(tmpdir(), 'flotilla-runner-'));
  context.after(() => rmSync(house, { recursive: true, force: true }));
  symlinkSync(join(ROOT, 'node_modules'), join(house, 'node_modules'));
  writeFileSync(join(house, 'package.json'), '{"type":"module"}');
  mkdirSync(join(house, 'test/runner'), { recursive: true });
  mkdirSync(join(house, 'scripts'));
  for (const script of [
    'test/run.ts',
    'test/runner/batch.ts',
    'test/runner/batch-process.ts',
    'test/runner/batch-reporter.ts',
    'test/runner/bundle-command.ts',
    'test/runner/durations.ts',
    'test/runner/resume.ts',
    'test/runner/untracked-promises.cjs',
    'test/runner/sets.ts',
    'scripts/parent.ts',
  ])
    copyFileSync(join(ROOT, script), join(house, script));
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(join(house, dirname(path)), { recursive: true });
    writeFileSync(join(house, path), content);
  }
  return house;
}

/** Returns a function that runs git in `cwd` and returns its output. */
export function gitIn(cwd: string): (...args: string[]) => string {
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgsign=false'];
  const options = settings.flatMap((each) => ['-c', each]);
  return (...args) => execFileSync('git', [...options, ...args], { cwd, encoding: 'utf8' }).trim();
}

export function start(house: string, ...args: string[]): ChildProcess {
  return spawn(process.execPath, ['test/run.ts', ...args], { cwd: house, stdio: ['ignore', 'pipe', 'pipe'] });
}

export async function run(house: string, ...args: string[]): Promise<{ code: number | null; output: string }> {
  const child = start(house, ...args);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
  }
  await once(child, 'close');
  return { code: child.exitCode, output };
}
