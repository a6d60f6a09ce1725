/** Checks which test files `npm test`, CI and a release run. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { ALWAYS, ciSet, SHARE_SECONDS } from '../ci-set.mjs';
import { batchesOf, SETS, secondsOf } from '../sets.mjs';
import { houseFiles } from './tidy-rules.js';

const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));
const ALL = houseFiles(ROOT).filter((path) => path.startsWith('test/') && /\.test\.[cm]?[jt]sx?$/.test(path));

/** Returns the files that the runner selects for a set. */
function listed(set: string): string[] {
  const output = execFileSync(process.execPath, ['test/run.mjs', '--list', set], { cwd: ROOT, encoding: 'utf8' });
  return output.split('\n').filter((line) => line !== '');
}

const without = (files: string[], others: string[]) => files.filter((file) => !others.includes(file));
const isRequired = (file: string) => SETS.standard(file) || ALWAYS.some((prefix) => file.startsWith(prefix));

test('every test file is in exactly one of the standard and long sets', () => {
  assert.deepEqual([...listed('standard'), ...listed('long')].sort(), ALL.toSorted());
  assert.deepEqual(listed('all').sort(), ALL.toSorted());
});

test('the quick and unit sets need no other programs than Node.js', () => {
  assert.deepEqual([...listed('quick'), ...listed('unit')].filter(SETS.long), []);
  assert.deepEqual(
    ALL.filter(SETS.standard).filter((file) => /^test\/cluster\/(console|deployment)\//.test(file)),
    [],
  );
});

test('the quick set covers every layer, and a failover of real nodes', () => {
  const quick = listed('quick');
  const layers = readdirSync(join(ROOT, 'src')).map((name) => (name === 'cluster' ? 'group-zero' : name));
  const covered = quick.map((file) => file.split('/')[1]);
  assert.deepEqual(without([...layers, 'cli', 'web', 'features', 'contract'], covered), []);
  assert.ok(quick.includes('test/smoke/failover.test.ts'));
});

test('CI always runs the standard tests, the drills, the fixtures and the rolling upgrade', () => {
  for (const prefix of ALWAYS)
    assert.ok(
      ALL.some((file) => file.startsWith(prefix)),
      `no test starts with ${prefix}`,
    );
  assert.deepEqual(without(ALL.filter(isRequired), listed('ci')), []);
});

test('successive CI runs cover every file, each within its budget', () => {
  // A file that exceeds a share runs instead of one.
  const shareOf = (file: string) => Math.min(secondsOf([file]), SHARE_SECONDS);
  for (const changedPaths of [[], ['src/storage/log/scrubber.ts'], houseFiles(ROOT)]) {
    const runs = Array.from({ length: 40 }, (_, turn) => ciSet(ALL, { changedPaths, turn }));
    assert.deepEqual(without(ALL, [...new Set(runs.flat())]), []);
    for (const run of runs)
      assert.ok(run.reduce((sum, file) => sum + (isRequired(file) ? 0 : shareOf(file)), 0) <= 2 * SHARE_SECONDS);
  }
});

test('CI runs a changed long test, and those of a changed folder', () => {
  const changedPaths = ['src/objects/encryption.ts', 'test/package/python.test.ts'];
  for (const turn of [0, 1, 2]) {
    const expected = ['test/objects/servers.long.test.ts', 'test/package/python.test.ts'];
    assert.deepEqual(without(expected, ciSet(ALL, { changedPaths, turn })), []);
  }
});

test('a large folder is divided among processes, and the longest batch starts first', () => {
  const features = ALL.filter((file) => file.startsWith('test/features/') && SETS.standard(file));
  const batches = batchesOf(features);
  assert.deepEqual(batches.flat().sort(), features.toSorted());
  const seconds = batches.map(secondsOf);
  assert.deepEqual(
    seconds,
    seconds.toSorted((a, b) => b - a),
  );
  assert.ok(seconds[0] < secondsOf(features) / 3);
});
