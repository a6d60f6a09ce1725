import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { scaled } from '../support/scale.ts';

const MAIN = fileURLToPath(new URL('../faults/progress/main.ts', import.meta.url));
/** Each run uses every kind of fault at least three times. */
const COUNT = 50;

for (let seed = 1; seed <= scaled(6, 40); seed++) {
  const args = ['--seed', String(seed), '--count', String(COUNT)];
  test(`every load progresses: node test/faults/main.ts progress ${args.join(' ')}`, async ({ signal }) => {
    const { stdout } = await promisify(execFile)(process.execPath, [MAIN, ...args], { signal });
    assert.match(stdout, /"result":"every load progressed"/);
    assert.equal(/"pauses":[1-9]/.test(stdout), seed % 4 >= 2, "only these seeds reach a busy leader's pause");
  });
}
