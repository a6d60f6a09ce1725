/** Limits of erasure. They are part of `LIMITS`. */
export const ERASURE_LIMITS = {
  /** The events that one erasure record lists. */
  erasureRecordEvents: 16_384,
  /** The ids in one selector. */
  erasureIds: 10_000,
  erasureReasonBytes: 1024,
  /** The number of erasures that may queue behind a running erasure on a stream's leader. */
  waitingErasures: 64,
  /** The hashes of erased namespaces, types and tags that a stream's leader remembers. */
  erasedKeys: 16_384,
  /** The erasures in one page of a listing. */
  listedErasures: 100,
  /** An erasure waits this long for the other replicas to hide its events. */
  erasureHideMs: 1000,
  /** A replica that does not report its progress within this time counts as unreachable. */
  purgeReportMs: 2000,
  /** Deleted streams whose holders the cluster remembers. */
  deletedStreams: 64,
  /** How often a client asks for the progress while it waits for a purge. */
  purgePollMs: 250,
  /** A purge that has been due for longer is reported as overdue. */
  purgeOverdueMs: 60 * 60 * 1000,
  /**
   * The size of a stream's cache of records with their erased events removed. It is used until the log itself is
   * purged.
   */
  hiddenRecordBytes: 4 * 1024 * 1024,
  /** The rate at which a node reads and rewrites records for a purge. */
  purgeBytesPerSecond: 24 * 1024 * 1024,
  /** The allowed range of --purge-delay. Even the minimum lets one purge cover erasures in quick succession. */
  purgeDelayMs: 500,
  purgeDelayMsMax: 14 * 24 * 60 * 60 * 1000,
  /** A purge merges a segment of up to this size with the following ones, however small those are. */
  mergedSegmentBytes: 1024 * 1024,
  /** The pause after a failed purge. */
  purgeRetryMs: 2000,
} as const;
