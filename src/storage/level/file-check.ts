import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { LIMITS, messageOf } from '../../base/index.ts';
import { type DatabaseFault, type IndexRange, isDataLoss, systemCodeOf } from '../disk/index.ts';
import { type LogFault, verifiedRecords } from './log-format.ts';
import { liveTables } from './manifest.ts';
import { indexesPutBy, readLog } from './recovery-check.ts';
import { holesIn } from './table-check.ts';

/** See `Disk.checkDatabase`. */
export async function checkLevelFiles(directory: string, required: IndexRange): Promise<DatabaseFault | undefined> {
  try {
    return await firstFault(directory, required);
  } catch (error) {
    if (!isDataLoss(error) && systemCodeOf(error) !== 'ENOENT') throw error;
    return { problem: messageOf(error), isInTable: false };
  }
}

async function firstFault(directory: string, { first, last }: IndexRange): Promise<DatabaseFault | undefined> {
  const tables = await liveTables(directory);
  const paths = (await readdir(directory)).map((name) => join(directory, name));
  for (const table of tables) {
    if (!paths.includes(table.path)) return { problem: `${table.path} is missing`, isInTable: false };
    const [hole] = await holesIn(table);
    if (hole !== undefined) return { problem: hole.what, isInTable: true };
  }
  const logged = new Set<number>();
  let problem: string | undefined;
  for (const path of paths.filter((each) => each.endsWith('.log'))) {
    const fault = await scanLog(path, logged);
    // A fault at the end may be a write in progress, so it counts only if a required record is missing.
    if (fault !== undefined) problem = `${path} is corrupt at byte ${fault.offset}`;
    if (problem !== undefined && fault?.isFollowed === true) return { problem, isInTable: false };
  }
  for (let index = first; index <= last; index++) {
    if (logged.has(index) || tables.some((table) => table.first <= index && index <= table.last)) continue;
    return { problem: problem ?? `record ${index} is missing from ${directory}`, isInTable: false };
  }
  return undefined;
}

/** Adds the indexes in a write-ahead log to `logged`. Yields to the event loop, because the log can be large. */
async function scanLog(path: string, logged: Set<number>): Promise<LogFault | undefined> {
  const steps = verifiedRecords(await readLog(path));
  for (let bytes = 0; ;) {
    const step = steps.next();
    if (step.done) return step.value;
    for (const index of indexesPutBy(step.value)) logged.add(index);
    bytes += step.value.byteLength;
    if (bytes < LIMITS.scrubReadBytes) continue;
    bytes = 0;
    await setImmediate();
  }
}
