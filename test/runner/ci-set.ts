/**
 * `node test/runner/ci-set.ts` prints the files that CI runs after `npm test`. All long tests take over an hour on two
 * cores, so only a release runs them all. With `--release`, it prints the files of a release, including the quick ones.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isForRelease, isLong, runsAlone, secondsOf, setOf, testFiles } from './sets.ts';

/** The prefixes of the long tests that every run includes. */
export const ALWAYS = [
  // Consensus, storage, the index and consumer groups.
  'test/sim/',
  'test/storage/',
  'test/stream/',
  // Progress under faults.
  'test/progress/',
  // Recovery and erasure.
  'test/cluster/operations/restore-drills.',
  'test/cluster/operations/total-loss.',
  'test/cluster/erasure/',
  'test/cluster/membership/',
  'test/features/erasure/',
  // The data of every release, and the programs of the last one.
  'test/upgrade/fixtures.',
  'test/upgrade/backups.',
  'test/upgrade/replay.',
  'test/cluster/compat/rolling-upgrade.',
  'test/cluster/compat/released-backups.',
  'test/cluster/compat/released-clients.',
  'test/cluster/compat/node-surface.',
  'test/compat/',
  // The cost of every read on an aged store.
  'test/operations/growth.',
  // The manual's examples, and this selection.
  'test/house/examples.',
  'test/package/application.',
  'test/cluster/console/agent.',
  'test/house/sets.',
];

const BENCHMARKS = 'test/bench/benchmarks.long.test.ts';

/** The number of files that run at a time on two cores. */
const JOBS = 3;
/** Changed files are added while the tests are expected to end within this time. The fixed set is never cut. */
export const BUDGET_MINUTES = 28;

/**
 * Selects the slow tests, those in `ALWAYS`, and as many of the changed long tests as
 * fit the budget, shortest first. `omitted` lists the changed ones that do not fit. Release tests are in neither list.
 */
export function ciSet(all, changed) {
  const files = all.filter((file) => !isForRelease(file));
  const isFixed = (file) => (isLong(file) ? ALWAYS.some((prefix) => file.startsWith(prefix)) : setOf(file) === 'slow');
  const selected = files.filter(isFixed);
  const omitted = [];
  const candidates = files.filter((file) => isLong(file) && !isFixed(file) && changed.includes(file));
  for (const file of candidates.sort((a, b) => minutesOf([a]) - minutesOf([b])))
    (minutesOf([...selected, file]) <= BUDGET_MINUTES ? selected : omitted).push(file);
  return { selected: files.filter((file) => selected.includes(file)), omitted: omitted.sort() };
}

/** Leaves out the test that starts every benchmark, unless it or `bench/` has changed since the last release. */
export function releaseSet(root, all) {
  const release = newestOf(root, releasesOf(root));
  const paths = ['--', 'bench', BENCHMARKS];
  const hasChanged =
    release === '' ||
    git(root, 'diff', '--name-only', release, ...paths) !== '' ||
    git(root, 'ls-files', '--others', '--exclude-standard', ...paths) !== '';
  return all.filter((file) => hasChanged || file !== BENCHMARKS);
}

/** Returns the expected duration of a run on two cores. */
export function minutesOf(files) {
  return (secondsOf(files.filter(runsAlone)) + secondsOf(files.filter((file) => !runsAlone(file))) / JOBS) / 60;
}

/** Returns the last commit that is a day older than HEAD, or the last release if that is newer: it passed all tests. */
export function defaultBase(root) {
  const dayBefore = Number(git(root, 'log', '-1', '--format=%ct')) - 24 * 60 * 60;
  const dayOld = linesOf(git(root, 'rev-list', '-1', `--min-age=${dayBefore}`, 'HEAD'));
  return newestOf(root, [...dayOld, ...releasesOf(root)]) || 'HEAD';
}

function releasesOf(root) {
  return readdirSync(join(root, 'test/compat/releases'));
}

/** Returns an empty string if the clone has none of the commits. */
function newestOf(root, commits) {
  // Without `--date-order`, a commit can come before its child of the same second.
  return git(root, 'rev-list', '-1', '--date-order', '--ignore-missing', ...commits).trim();
}

/** Returns the test files of the working tree that differ from `base` in more than their path and their imports. */
export function changedTests(root, base) {
  const tests = ['--', 'test/*.test.ts'];
  const changes = linesOf(git(root, 'diff', '--name-status', '--find-renames', '--diff-filter=AMR', base, ...tests));
  const edited = changes.flatMap((line) => {
    const [status, before, path = before] = line.split('\t');
    if (status === 'A') return path;
    const [old, current] = [git(root, 'show', `${base}:${before}`), readFileSync(join(root, path), 'utf8')];
    return withoutImports(old) === withoutImports(current) ? [] : path;
  });
  return [...edited, ...linesOf(git(root, 'ls-files', '--others', '--exclude-standard', ...tests))];
}

/** Drops whole statements, because the formatter sorts and wraps them by their paths. */
function withoutImports(source) {
  return source.replace(/^import [^;]*;\s*|\bimport\(\s*'[^']*'\s*\)/gm, '');
}

function git(cwd, ...args) {
  return execFileSync('git', args, { cwd, encoding: 'utf8' });
}

function linesOf(text) {
  return text.split('\n').filter((line) => line !== '');
}

function printReleaseSet(root) {
  const selected = releaseSet(root, testFiles());
  process.stdout.write(selected.map((file) => `${file}\n`).join(''));
  if (!selected.includes(BENCHMARKS))
    process.stderr.write(`${BENCHMARKS} is left out, because bench/ has not changed since the last release.\n`);
}

function printCiSet(root) {
  const { selected, omitted } = ciSet(testFiles(), changedTests(root, process.env['CI_BASE'] || defaultBase(root)));
  process.stdout.write(selected.map((file) => `${file}\n`).join(''));
  if (omitted.length > 0) {
    const command = ['npm test --', ...omitted].join(' \\\n  ');
    process.stderr.write(`These changed files do not fit into CI's time; run them yourself:\n${command}\n`);
  }
}

if (import.meta.main) {
  const root = join(import.meta.dirname, '../..');
  process.chdir(root);
  const { values } = parseArgs({ options: { release: { type: 'boolean' } } });
  if (values.release) printReleaseSet(root);
  else printCiSet(root);
}
