import type { Run } from './run.ts';

const MiB = 1024 * 1024;
const INPUTS_MIN = 4;
const INPUTS_MAX = 32;
/**
 * A run is merged with the newer runs when they are this many times its size, which keeps the number of runs
 * logarithmic. Every load of an aggregate reads each run, and every merge rewrites all copies of events. While writes
 * are heavy, merges are therefore rare unless they are cheap. They catch up when writes are light. A build
 * serves no loads, so it merges least.
 */
const SIZE_RATIOS = { building: 14.5, busy: 6.5, small: 2.5, quiet: 0.5 };
const SMALL_RUN_BYTES = MiB;
/** While writes are light, even two runs are merged once they reach this size together. */
const PAIR_BYTES = 64 * MiB;
/** Compression only saves disk space, and competes with requests. Up to this much waits for a merge or a pause. */
const UNCOMPRESSED_BYTES = 32 * MiB;

/** During an import, this many runs may wait for their copies. Loads have to follow their ids once they resume. */
const DEFERRED_RUNS = 24;

export interface MergeTerms {
  /** Retention has removed the records up to this log index. */
  readonly removedThrough: number;
  /** Whether writes are light. */
  readonly isQuiet: boolean;
  /** Whether many more runs are about to follow, because existing records are being indexed. */
  readonly isBuilding?: boolean;
  /** Whether large batches arrive, and nothing is loaded. */
  readonly isImporting?: boolean;
  /** Whether the index was recently queried or updated. */
  readonly isInUse?: boolean;
  /** Fewer runs are merged if all that are due would exceed this size. */
  readonly bytesMax?: number;
  /** Whether these runs may be merged now. */
  readonly isAllowed: (inputs: readonly Run[]) => boolean;
}

/** Chooses the consecutive runs to merge next, if any. A run that awaits copies is chosen alone, to receive them. */
export function runsToMerge(all: readonly Run[], terms: MergeTerms): Run[] {
  const runs = all.filter(({ tail }) => tail.index > terms.removedThrough);
  const first = runs.findIndex((run) => run.awaitsCopies);
  if (first === -1) return completeRunsToMerge(runs, terms);
  // A thorough merge would have to be repeated once the other runs have their copies.
  const older = completeRunsToMerge(runs.slice(0, first), { ...terms, isQuiet: false });
  if (older.length > 0 && !terms.isQuiet) return older;
  const mayWait = terms.isImporting === true && !terms.isQuiet && runs.length - first <= DEFERRED_RUNS;
  const next = runs.slice(first, first + 1);
  return mayWait || !terms.isAllowed(next) ? older : next;
}

function completeRunsToMerge(runs: readonly Run[], terms: MergeTerms): Run[] {
  const { removedThrough, isBuilding = false, isInUse = false, bytesMax = Number.POSITIVE_INFINITY, isAllowed } = terms;
  const isQuiet = terms.isQuiet && !isBuilding;
  for (const [at, { plainBytes }] of runs.slice(0, -1).entries()) {
    const due = runs.slice(at);
    while (due.length > 1 && plainBytesOf(due) > bytesMax) due.pop();
    const inputs = due.slice(0, INPUTS_MAX);
    const newerBytes = plainBytesOf(due) - plainBytes;
    const ratio =
      SIZE_RATIOS[isQuiet ? 'quiet' : plainBytes < SMALL_RUN_BYTES ? 'small' : isBuilding ? 'building' : 'busy'];
    const areEnough = inputs.length >= INPUTS_MIN || (isQuiet && plainBytes + newerBytes >= PAIR_BYTES);
    if (areEnough && newerBytes >= ratio * plainBytes && isAllowed(inputs)) return inputs;
  }
  const plain = isQuiet ? runs.findIndex((run) => run.awaitsCompression && run.plainBytes >= SMALL_RUN_BYTES) : -1;
  const compressed = plain === -1 ? [] : runs.slice(plain, plain + INPUTS_MAX);
  const canWait = isInUse && plainBytesOf(runs.filter((run) => run.awaitsCompression)) <= UNCOMPRESSED_BYTES;
  if (plain !== -1 && !canWait && isAllowed(compressed)) return compressed;
  // Rewriting a run that has mostly expired frees the space of its expired postings.
  return runs.slice(0, 1).filter((run) => removedThrough > (run.after + run.tail.index) / 2 && isAllowed([run]));
}

/**
 * Returns the uncompressed size of runs. Merging them takes time in proportion to this size, and needs at most that
 * much disk space.
 */
export function plainBytesOf(runs: readonly Run[]): number {
  return runs.reduce((sum, { plainBytes }) => sum + plainBytes, 0);
}
