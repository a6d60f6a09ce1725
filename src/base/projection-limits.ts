/** The states of a projection, from the most to the least urgent. A projection has the first state that applies. */
export const PROJECTION_STATES = [
  'mismatched',
  'events-missing',
  'failing',
  'not-started',
  'stopped',
  'rebuilding',
  'running',
] as const;

export type ProjectionState = (typeof PROJECTION_STATES)[number];

/** Limits of projections and aggregate snapshots. They are part of `LIMITS`. */
export const PROJECTION_LIMITS = {
  /** Projections per stream. All are part of the stream's replicated state. */
  projections: 256,
  projectionNameLength: 50,
  projectionLeaseMs: 10_000,
  projectionLeaseMsMin: 300,
  projectionLeaseMsMax: 3_600_000,
  /** The maximum time without a renewal for a lease whose owner is unknown, and so may have been revoked. */
  projectionUnownedLeaseMs: 5000,
  /** Active and standby instances contact the leader at least this often. */
  projectionPollMs: 1000,
  /**
   * How long a node delays a status request that waits for a checkpoint. It must respond before the client tries
   * another node.
   */
  projectionWaitMs: 250,
  /** A deferred checkpoint joins the first append after the minimum, and is written alone after the maximum. */
  checkpointDelayMsMin: 300,
  checkpointDelayMsMax: 400,
  /** How long after a deferred commit the leader expects the next one, if the instance has got further meanwhile. */
  checkpointFollowUpMs: 100,
  projectionBatchEvents: 1000,
  projectionBatchEventsMax: 100_000,
  projectionBatchTimeoutMsMax: 86_400_000,
  /** An instance stops reading ahead when this much event data waits for its handler. */
  projectionBatchBytes: 8 * 1024 * 1024,
  /** The delay after a failed batch, which doubles from `projectionRetryMs` up to `projectionRetryMsMax`. */
  projectionRetryMs: 100,
  projectionRetryMsMax: 10_000,
  /** How long a stopping instance may take to finish its batch and release its lease. */
  projectionStopMs: 5000,
  /**
   * The part of `projectionStopMs` that an instance may spend checking whether the filter skips all remaining events.
   */
  projectionFinalReadMs: 2000,
  /** How long a batch may continue after its signal is aborted. */
  projectionGraceMs: 5000,
  /**
   * How long the leader waits for the running batch of a projection that was reset or deleted. It exceeds
   * `projectionPollMs` plus `projectionGraceMs`.
   */
  projectionSupersededMs: 10_000,
  /** An instance warns about a batch that runs for this long. */
  projectionSlowBatchMs: 60_000,
  /** An idle instance checks this often whether the application's database was restored. */
  projectionVerifyMs: 5000,
  /**
   * The number of skipped events that a projection remembers. Events that the checkpoint has passed are forgotten
   * first.
   */
  projectionSkips: 100,
  projectionErrorLength: 1000,
  /** How long a request or retention waits for the search for a projection's next event. */
  projectionSearchMs: 200,
  /** The encoded state in an aggregate snapshot. */
  aggregateSnapshotBytes: 1024 * 1024,
  aggregateSnapshotKeyLength: 256,
  /** The event index copies snapshot records up to this size. Larger ones are read from the log. */
  aggregateSnapshotCopyBytes: 4096,
  /** The overhead of a snapshot besides its payload: the record header, its key in the segment, and its index entry. */
  aggregateSnapshotOverheadBytes: 128,
  /** The log ranges for which a stream's state tracks the size of snapshots. Changing it changes replicated state. */
  aggregateSnapshotRanges: 64,
  /** By default, a load that applies this many events saves a snapshot. */
  aggregateSnapshotEvents: 50,
  /** The number of snapshots that one client saves at a time. Further saves are skipped. */
  aggregateSnapshotSaves: 64,
  /** How long a load waits for its snapshot to be saved. */
  aggregateSnapshotSaveMs: 2000,
  /** After a failed save, a client saves no snapshots for this long. */
  aggregateSnapshotRetryMs: 10_000,
} as const;
