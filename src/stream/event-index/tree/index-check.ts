import { IndexFault, type IndexReader } from './folder.ts';
import { compareRuns, isRunName, Run } from './run.ts';

export interface CheckedIndex {
  /** Retention has removed the records up to this log index. */
  readonly removedThrough: () => number;
  /** The files of an open index. If absent, the check uses the runs that opening the index would keep. */
  readonly used?: () => readonly string[] | undefined;
}

/**
 * Verifies every block of an index, and returns the first corruption. Flushes and merges may run
 * concurrently. Rejects with {@link IndexFault} if a file cannot be read for another reason.
 */
export async function findIndexFault(files: IndexReader, index: CheckedIndex): Promise<IndexFault | undefined> {
  const known = index.used?.();
  const names = await files.list();
  const faultIn = async (name: string, check: () => Promise<unknown>): Promise<IndexFault | undefined> => {
    const fault = await faultOf(check);
    if (fault === undefined) return undefined;
    // A merge, a purge, a repair or retention may have deleted the file.
    const isUsed = index.used?.()?.includes(fault.file ?? name) ?? (await files.list()).includes(name);
    return isUsed ? fault : undefined;
  };
  const runs: Run[] = [];
  for (const name of (known ?? names).filter(isRunName)) {
    const fault = await faultIn(name, async () => runs.push(await Run.open(files, name)));
    if (fault !== undefined) return fault;
  }
  let covered: number | undefined;
  for (const run of runs.sort(compareRuns)) {
    const continues = covered === undefined ? run.after <= index.removedThrough() : run.after === covered;
    if (run.isStaged || (known === undefined && !continues)) continue;
    covered = run.tail.index;
    const fault = await faultIn(run.name, () => run.verify());
    if (fault !== undefined) return fault;
  }
  return undefined;
}

/** Returns the corruption that a check finds, and rethrows other errors. */
export async function faultOf(check: () => Promise<unknown>): Promise<IndexFault | undefined> {
  try {
    await check();
    return undefined;
  } catch (error) {
    if (error instanceof IndexFault && error.kind === 'corrupt') return error;
    throw error;
  }
}
