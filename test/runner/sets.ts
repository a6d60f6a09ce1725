/** Assigns test files to sets and to processes, by folder, suffix and duration. Paths are relative to the root. */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { DURATIONS } from './durations.ts';

const LONG = /^test\/(cluster|house|package)\/|\.(long|alone|release)\.test\.ts$/;
/** The layers whose tests need no build. */
const UNIT = /^test\/(base|event|grpc|state-machines|raft|raft-group|service|stream|testing|web|codecs)\//;
const SCALABLE = /^import .*\/(scale|fast-check)\.ts';$/m;
/**
 * Matches files that need their own process: they have top-level hooks or setup, which would last for the whole
 * process, or they read or change process-wide state.
 */
const PROCESS_WIDE =
  /^(before|after)(Each)?\(|^\w.*\b(await|sharedCluster)\b|process\.(env|memoryUsage|on)\b|open-resources|mock/m;
/** Short enough that no process is left running alone at the end. */
const BATCH_SECONDS = 40;
/** Assumed for a file without a recorded duration. A new standard test is therefore part of `npm test`. */
const UNRECORDED_SECONDS = { standard: 1, long: 60 };
/** `npm test` runs the standard files that take less time than this. */
const QUICK_SECONDS = 2;
/** It also runs these, so that it covers every layer and a real failover. */
const ALWAYS_QUICK = ['test/smoke/failover.test.ts', 'test/upgrade/upgrade.test.ts'];

export const SETS = {
  all: () => true,
  quick: (file) => !isLong(file) && (secondsOf([file]) < QUICK_SECONDS || ALWAYS_QUICK.includes(file)),
  standard: (file) => !isLong(file),
  slow: (file) => !isLong(file) && !SETS.quick(file),
  long: isLong,
  release: (file) => !SETS.quick(file),
  unit: (file) => UNIT.test(file) && !isLong(file),
  soak: (file) => SCALABLE.test(readFileSync(file, 'utf8')),
};

export function isLong(file) {
  return LONG.test(file);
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
  const expected = (file) => DURATIONS[file] ?? UNRECORDED_SECONDS[isLong(file) ? 'long' : 'standard'];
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
