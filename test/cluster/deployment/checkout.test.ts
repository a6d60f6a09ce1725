import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse } from 'yaml';
import { ROOT } from '../../support/processes/command-process.ts';
import { outputOf } from './programs.ts';

test('the GitHub workflow passes actionlint and covers Linux, macOS and Windows', async () => {
  const path = join(ROOT, '.github/workflows/test.yml');
  await outputOf('actionlint', path);
  const { os } = parse(readFileSync(path, 'utf8')).jobs.test.strategy.matrix;
  assert.deepEqual(os, ['ubuntu-latest', 'macos-latest', 'windows-latest']);
});

test('only Linux with a version of Node.js that .ci/run tests can block a release', () => {
  const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
  const job = parse(read('.github/workflows/test.yml')).jobs.test;
  const oldest = /[\d.]+/.exec(JSON.parse(read('package.json')).engines.node)?.[0];
  const image = /^FROM node:(\d+)/m.exec(read('Dockerfile'))?.[1];
  assert.deepEqual(job.strategy.matrix.node, [oldest, image]);
  assert.match(job['continue-on-error'], /{{ matrix.os != 'ubuntu-latest' \|\| matrix.node == 'latest' }}/);
  assert.ok(job.steps.at(-1)['timeout-minutes'] < job['timeout-minutes'], 'a hang would cancel the job');
});

test('a checkout with the default settings of Git for Windows has LF line endings', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-checkout-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const files = ['cli/flotilla.cjs', 'Dockerfile', '.ci/run'];
  await outputOf('git', '-C', ROOT, '-c', 'core.autocrlf=true', 'checkout-index', `--prefix=${folder}/`, ...files);
  for (const file of files) assert.doesNotMatch(readFileSync(join(folder, file), 'utf8'), /\r/, file);
});
