import type { OfferedRun } from '../../base/index-transport.ts';

/** Indexing a record costs at least this many times as much as copying its postings. */
export const BUILD_COST = 8;

/** What a replica's own index covers. */
export interface OwnCoverage {
  /** The log starts after this index. */
  readonly begin: number;
  /** The last record of each run, oldest first. */
  readonly ends: readonly number[];
  /** The last indexed record, which may be in a memory table. */
  readonly tail: number;
}

/**
 * Replicas end their runs and cut their logs at different records. A copy therefore keeps the own runs up to
 * `keptThrough`, indexes the records from there to the start of `runs`, and replaces everything later.
 */
export interface CopyPlan {
  readonly keptThrough: number;
  /** Consecutive, and they end after the own index. */
  readonly runs: readonly OfferedRun[];
}

/** Chooses the runs whose copy saves the most work. Returns undefined if indexing the log is as cheap. */
export function planCopy({ begin, ends, tail }: OwnCoverage, offered: readonly OfferedRun[]): CopyPlan | undefined {
  let best: { readonly plan: CopyPlan; readonly gain: number } | undefined;
  let runs: OfferedRun[] = [];
  for (const run of offered.filter(({ last }) => last > begin).reverse()) {
    runs = runs[0]?.after === run.last ? [run, ...runs] : [run];
    const { last } = runs.at(-1) ?? run;
    const keptThrough = Math.max(begin, ends.findLast((end) => end <= run.after) ?? 0);
    const cost = Math.max(0, run.after - keptThrough) + (last - run.after) / BUILD_COST;
    const gain = last - tail - cost;
    // Indexing up to a late start must not take over the build, which is faster and lets purges run.
    const isMostlyCopied = run.after - keptThrough <= last - run.after;
    if (isMostlyCopied && gain > (best?.gain ?? 0)) best = { plan: { keptThrough, runs }, gain };
  }
  return best?.plan;
}
