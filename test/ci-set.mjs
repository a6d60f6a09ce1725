/** Chooses the long tests of a CI run. Together they take over an hour on two cores, so only a release runs all. */
import { execFileSync } from 'node:child_process';
import { isLong, sharesOf } from './sets.mjs';

/** The prefixes of the long tests that every run includes. */
export const ALWAYS = [
  // Recovery and erasure.
  'test/cluster/operations/restore-drills.',
  'test/cluster/operations/total-loss.',
  'test/cluster/erasure/',
  'test/cluster/membership/',
  // The data and the programs of earlier releases.
  'test/upgrade/fixtures.',
  'test/upgrade/backups.',
  'test/cluster/compat/rolling-upgrade.',
  'test/cluster/compat/node-surface.',
  'test/compat/',
  // The cost of every read on an aged store.
  'test/operations/growth.',
  // The manual's examples, and this selection.
  'test/house/examples.',
  'test/house/sets.',
];

/** The total duration of a share of files. Three files run at a time, so a share takes about two minutes. */
export const SHARE_SECONDS = 360;

/**
 * Returns the standard tests, those in `ALWAYS`, one share of the long tests that relate to `changedPaths`, and one
 * share of the others. Successive values of `turn` choose successive shares.
 */
export function ciSet(files, { changedPaths, turn } = currentChange()) {
  const optional = files.filter((file) => isLong(file) && !ALWAYS.some((prefix) => file.startsWith(prefix)));
  const folders = new Set(changedPaths.filter((path) => /^(src|cli|bench)\//.test(path)).flatMap(foldersOf));
  const isRelated = (file) => changedPaths.includes(file) || foldersOf(file).some((name) => folders.has(name));
  const chosen = [optional.filter(isRelated), optional.filter((file) => !isRelated(file))].flatMap((candidates) => {
    const shares = sharesOf(candidates, SHARE_SECONDS);
    return shares[turn % shares.length] ?? [];
  });
  return files.filter((file) => !optional.includes(file) || chosen.includes(file));
}

/** A feature has the same folder name in every layer and in the tests. `test/cluster` holds tests of all layers. */
function foldersOf(path) {
  return path
    .replace(/^(src|test\/cluster|test)\//, '')
    .split('/')
    .slice(0, -1);
}

/** Compares the working tree with CI_BASE, or else with the last commit that is a day older than HEAD. */
function currentChange() {
  const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).trim();
  const dayBefore = Number(git('log', '-1', '--format=%ct')) - 24 * 60 * 60;
  const base = process.env['CI_BASE'] || git('rev-list', '-1', `--min-age=${dayBefore}`, 'HEAD') || 'HEAD';
  return {
    changedPaths: git('diff', '--name-only', base, '--').split('\n'),
    turn: Number(git('rev-list', '--count', 'HEAD')),
  };
}
