const KiB = 1024;
const MiB = 1024 * KiB;

/** Limits of the event index. They are part of `LIMITS`. */
export const INDEX_LIMITS = {
  /** An index's memory table is flushed when it uses this much memory, or covers this much of the log. */
  indexTableBytes: 12 * MiB,
  /** The memory tables of all streams on a node. */
  indexTablesBytes: 32 * MiB,
  /** The cache sizes for the inner blocks and for the leaves of all index runs on a node. */
  indexCacheBytes: 24 * MiB,
  indexLeafCacheBytes: 8 * MiB,
  /** A merge larger than this runs concurrently with smaller merges, so that it does not delay them. */
  indexLargeMergeBytes: 128 * MiB,
  /** If fewer bytes than this are indexed per tick, the index merges its runs more thoroughly. */
  indexQuietBytes: 2 * MiB,
  /** The share of one CPU core that purging a large index run may use. */
  indexPurgeShare: 1 / 6,
  /** The uncompressed size at which a file of a run ends. A purge and a repair replace whole files. */
  indexFileBytes: 4 * MiB,
  /** The index files that a node keeps open. */
  indexOpenFiles: 128,
  /** Background indexing starts when this many bytes of a log are not indexed. */
  indexSmallBytes: 256 * KiB,
  /** A replica lacks its index if that is behind by this many events, records of events, or bytes. */
  indexWaitEvents: 256 * 1024,
  indexWaitRecords: 32 * 1024,
  indexWaitBytes: 64 * MiB,
  /** A request waits for a build that is expected to end within this time. Otherwise it is rejected. */
  indexWaitMs: 20_000,
  /** The same if the client retries. It is below `clientOverdueMs`, after which the node would count as unreachable. */
  indexRetriedWaitMs: 500,
  /** The requests that may wait for one index. */
  indexWaiters: 4096,
  /** A query scans up to this much of the log instead of waiting for the index. */
  indexScanRecords: 128,
  indexScanBytes: 4 * MiB,
  /** The lookups of keys and conditions that may scan at once on a node, while indexes cannot be written. */
  indexFallbackScans: 2,
  /**
   * The leader delays writes while the log is this many bytes ahead of the index, or while the index has more than
   * `indexRuns` runs.
   */
  indexDebtBytes: 16 * MiB,
  indexRuns: 48,
  /** The longest time for which the leader delays one batch for that reason. */
  indexThrottleMs: 1000,
  /** The longest time for which a large batch waits for conditional appends that earlier batches have overtaken. */
  overtakenLookupMs: 2000,
  /** An unused index frees its memory and files after this time. */
  indexIdleMs: 10_000,
  indexTickMs: 1000,
  /** The pause after a failure to update an index. */
  indexRetryMs: 2000,
  /** A node fetches this many files of its peers' indexes at once, and holds each in memory to verify it. */
  indexCopiedFiles: 4,
  /** A file is fetched in pieces of this size. A peer that needs longer for one is slower than indexing the log. */
  indexPieceBytes: 1 * MiB,
  indexPieceMs: 3000,
  /** A listing skips this many names before it also searches for the events of its filter. */
  skippedNamespaces: 256,
  /** A `latest` read with a limit lists this many names before it also walks the events of its filter. */
  latestNamespaces: 256,
  /** The ids that a `latest` read keeps from one listing of the namespaces. */
  latestCounters: 128 * 1024,
  /** The maximum number of cached table readers per node. Each serves one sealed segment, with about 20 KiB. */
  tableReaders: 1024,
  /** Creating a table reader costs as much as a dozen reads, and it holds no file open. */
  tableReaderIdleMs: 300_000,
} as const;
