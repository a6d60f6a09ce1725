import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse } from 'yaml';
import { ROOT } from '../../support/processes/command-process.js';
import { outputOf } from './programs.js';

test('the GitHub workflow passes actionlint and covers Linux, macOS and Windows', async () => {
  const path = join(ROOT, '.github/workflows/test.yml');
  await outputOf('actionlint', path);
  const { os } = parse(readFileSync(path, 'utf8')).jobs.test.strategy.matrix;
  assert.deepEqual(os, ['ubuntu-latest', 'macos-latest', 'windows-latest']);
});

test('a checkout with the default settings of Git for Windows has LF line endings', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-checkout-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const files = ['cli/flotilla.cjs', 'Dockerfile', '.ci/run'];
  await outputOf('git', '-C', ROOT, '-c', 'core.autocrlf=true', 'checkout-index', `--prefix=${folder}/`, ...files);
  for (const file of files) assert.doesNotMatch(readFileSync(join(folder, file), 'utf8'), /\r/, file);
});
