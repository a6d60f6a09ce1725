/** The recorded duration of each test file, by which files are divided among processes and fitted into CI. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';

const FILE = new URL('durations.json', import.meta.url);

/** Seconds by path, measured with three test processes on two cores. */
export const DURATIONS = existsSync(FILE) ? JSON.parse(readFileSync(FILE, 'utf8')) : {};

/** Stores the durations of the files that passed, and forgets those that are not among `allFiles`. */
export function recordDurations(results, allFiles) {
  const seconds = { ...DURATIONS };
  for (const { file, failures, durationMs } of results) {
    if (failures.length === 0) seconds[file] = Math.round(durationMs / 100) / 10;
  }
  writeFileSync(FILE, `${JSON.stringify(seconds, allFiles, 2)}\n`);
}
