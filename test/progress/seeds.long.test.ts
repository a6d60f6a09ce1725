import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { compiledPath } from '../compile.mjs';
import { scaled } from '../support/scale.js';

const MAIN = compiledPath('scripts/faults/progress/main.ts');
const COUNT = 15;
const KINDS = 'kill wipe lost-index slow-disk silent-link lost-replies power-failure wrong-clock full-disk'.split(' ');

for (let seed = 3; seed <= scaled(3, 20); seed++) {
  const args = ['--seed', String(seed), '--count', String(COUNT), '--faults', ...KINDS];
  test(`every load progresses: npm run faults -- progress ${args.join(' ')}`, async ({ signal }) => {
    const { stdout } = await promisify(execFile)(process.execPath, [MAIN, ...args], { signal });
    assert.match(stdout, /"result":"every load progressed"/);
  });
}
