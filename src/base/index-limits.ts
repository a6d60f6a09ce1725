const KiB = 1024;
const MiB = 1024 * KiB;

/** Limits of the event index. They are part of `LIMITS`. */
export const INDEX_LIMITS = {
  /** A memory table is flushed when it uses this much memory, or covers this much of the log. */
  indexTableBytes: 12 * MiB,
  /** The memory tables of all streams on a node. */
  indexTablesBytes: 32 * MiB,
  /** The cached inner blocks, and the cached leaves, of all runs on a node. */
  indexCacheBytes: 24 * MiB,
  indexLeafCacheBytes: 8 * MiB,
  /** A larger merge runs beside the smaller ones, so that it does not delay them. */
  indexLargeMergeBytes: 128 * MiB,
  /** An index that receives less than this much log per tick merges its runs more thoroughly. */
  indexQuietBytes: 2 * MiB,
  /** The share of one core that the purge of a large run uses. */
  indexPurgeShare: 1 / 6,
  /** The index files that a node keeps open. */
  indexOpenFiles: 128,
  /** Background indexing starts when this much of a log is not covered. */
  indexSmallBytes: 256 * KiB,
  /** A query waits for an index that is at most this far behind. Otherwise it scans the uncovered range. */
  indexWaitEvents: 256 * 1024,
  indexWaitBytes: 64 * MiB,
  /** The leader delays writes while they are this far ahead of the index, or while it has this many runs. */
  indexDebtBytes: 16 * MiB,
  indexRuns: 48,
  /** The longest delay of one batch. */
  indexThrottleMs: 1000,
  /** An unused index frees its memory and files after this time. */
  indexIdleMs: 10_000,
  indexTickMs: 1000,
  /** The pause after a failure to update an index. */
  indexRetryMs: 2000,
  /** The ids that a `latest` read keeps from one listing of the namespaces. */
  latestCounters: 128 * 1024,
  /** The maximum number of cached table readers per node. Each serves point reads from one sealed segment. */
  tableReaders: 256,
} as const;
