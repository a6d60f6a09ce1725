/** Limits of adding tags to stored events. They are part of `LIMITS`. */
export const LINK_LIMITS = {
  /** The events in one request, and therefore in one link record. */
  linkEvents: 4096,
  /** A request or a link record ends once its tags have this many characters. */
  linkTagLength: 128 * 1024,
  /**
   * A link record ends once its events, or the records that are read to find them, have this size. Indexing repeats
   * those reads, and commands wait for it.
   */
  linkedEventBytes: 1024 * 1024,
  linkedRecordBytes: 4 * 1024 * 1024,
  /** An event that follows the previous one by more events than this is found by a search, not by reading on. */
  linkGapEvents: 64,
  /** A request of `migrate()` ends once it costs as much as this many searches, so that it cannot time out. */
  linkSearches: 256,
  /** The requests that may queue on a stream's leader. */
  waitingLinks: 32,
  /** The sizes of the lists in a stream's `LinkDirectory`. They affect the replicated state: do not change them. */
  linkExtents: 64,
  linkPasses: 8,
  /** The headers of link records that a replica caches. */
  cachedLinkHeaders: 16_384,
} as const;
