/** Assigns test files to sets by their names, and to processes by their durations. Paths are relative to the root. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { DURATIONS } from './durations.ts';

export const SETS = ['quick', 'slow', 'long'];

const LONG = /^test\/(cluster|house|package)\/|\.(long|alone|release)\.test\.ts$/;
const SCALABLE = /^import .*\/(scale|fast-check)\.ts';$/m;
/**
 * Matches files that need their own process: they have top-level hooks or setup, which would last for the whole
 * process, or they read or change process-wide state.
 */
const PROCESS_WIDE =
  /^(before|after)(Each)?\(|^\w.*\b(await|sharedCluster)\b|process\.(env|memoryUsage|on)\b|open-resources|mock/m;
/** Short enough that no process is left running alone at the end. */
const BATCH_SECONDS = 40;
/** Assumed for a file without a recorded duration. */
const UNRECORDED_SECONDS = { quick: 1, slow: 5, long: 60 };

/** Returns all test files in a fixed order. */
export function testFiles(folder = 'test') {
  return readdirSync(folder)
    .sort()
    .flatMap((name) => {
      const path = `${folder}/${name}`;
      if (statSync(path).isDirectory()) return testFiles(path);
      return name.endsWith('.test.ts') ? [path] : [];
    });
}

export function setOf(file) {
  if (LONG.test(file)) return 'long';
  return file.endsWith('.slow.test.ts') ? 'slow' : 'quick';
}

export function isLong(file) {
  return setOf(file) === 'long';
}

/** Whether the file has random or repeated tests, which a soak run makes larger. */
export function isScalable(file) {
  return SCALABLE.test(readFileSync(file, 'utf8'));
}

/** Whether the file needs programs that only `.ci/run --release` installs. */
export function isForRelease(file) {
  return file.endsWith('.release.test.ts');
}

/** Whether the file saturates the machine, or fails if a node is starved of CPU time. */
export function runsAlone(file) {
  return file.endsWith('.alone.test.ts');
}

/** Returns the expected total duration of the files. */
export function secondsOf(files) {
  const expected = (file) => DURATIONS[file] ?? UNRECORDED_SECONDS[setOf(file)];
  return files.reduce((total, file) => total + expected(file), 0);
}

/**
 * Divides files into batches that each share a process, because loading and optimizing the code takes longer than
 * running most files. The longest batches come first.
 */
export function batchesOf(files) {
  const groups = new Map();
  for (const file of files) {
    const key = groupOf(file);
    groups.set(key, [...(groups.get(key) ?? []), file]);
  }
  return [...groups.values()]
    .flatMap((group) => sharesOf(group, BATCH_SECONDS))
    .sort((a, b) => secondsOf(b) - secondsOf(a));
}

/** Files of the same group may share a process. */
function groupOf(file) {
  if (!isLong(file)) return file.split('/')[1];
  return file.startsWith('test/cluster/') && !PROCESS_WIDE.test(readFileSync(file, 'utf8')) ? dirname(file) : file;
}

/** Divides files, in order, into shares of at most `seconds`. A longer file forms its own share. */
function sharesOf(files, seconds) {
  const shares = [];
  for (const file of files) {
    const last = shares.at(-1);
    if (last !== undefined && secondsOf([...last, file]) <= seconds) last.push(file);
    else shares.push([file]);
  }
  return shares;
}
