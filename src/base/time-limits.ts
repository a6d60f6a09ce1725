/** Timeouts and intervals. They are part of `LIMITS`. */
export const TIME_LIMITS = {
  electionTimeoutMsMin: 50,
  electionTimeoutMsMax: 60_000,
  heartbeatIntervalMsMin: 10,
  watchdogTimeoutMsMin: 1_000,
  watchdogTimeoutMsMax: 3_600_000,
  /** A disk hangs if a read or write takes this long. Its unfinished operations are checked every `diskCheckMs`. */
  diskHangMs: 5000,
  diskCheckMs: 500,
  /** A backup directory hangs if one file operation takes this long. */
  mountHangMs: 10_000,
  /** A name server that responds at all takes less. By default, resolvers wait five seconds for each server. */
  lookupOverdueMs: 2000,
  /** How long the marker of a write may wait for its fsync. */
  markerSyncMs: 50,
  /** The journal is drained when its first record reaches this age. */
  journalAgeMs: 10_000,
  /** The age at which a journal file is deleted instead of reused. */
  journalFileAgeMs: 60_000,
  /**
   * The number of election timeouts that may pass without a heartbeat from a Raft group that sends them at the reduced
   * rate, as long as the leader's node is alive.
   */
  missedSparseHeartbeats: 5,
  /** The delay before a follower is notified of a commit that no append has carried. */
  commitNoticeMs: 5,
  /** The commit notice delay after an entry with many commands, whose callers need longer to send the next ones. */
  busyCommitNoticeMs: 15,
  /** The period to which commit notices are aligned if many Raft groups are awake. */
  commitNoticePeriodMs: 25,
  /** How long a leader waits for the fastest followers to confirm a read, before it asks the others. */
  readFallbackMs: 5,
  /** How long a leader collects entries for a follower that neither the quorum nor a reader needs. */
  followerBatchMs: 40,
  /** How long an entry may stay uncommitted before that batch is sent early. */
  commitFallbackMs: 10,
  /** How long a read on a follower waits for a commit that its client knows of, before it asks the leader. */
  commitRequestMs: 3,
  /** How long a former leader waits for the outcome of its proposals. */
  outcomeWaitMs: 2000,
  /**
   * Replaces `outcomeWaitMs` if the leader stepped down for lack of a quorum, because it is then unlikely to learn the
   * outcome.
   */
  outcomeWaitNoQuorumMs: 250,
  /** A sealed segment without a reader is closed after this time. */
  sealedSegmentIdleMs: 5000,
  /** An unused replica closes its database and files after this time. */
  replicaIdleMs: 10_000,
  /** How long a file operation waits if the process has no descriptor left. */
  descriptorWaitMs: 10_000,
  /** The delay before a mostly expired log is rewritten, and so the shortest time between two rewrites. */
  reclaimDelayMs: 5000,
  /** If appends take longer than this, nodes accept fewer and producers send fewer. */
  appendDelayMs: 2000,
  readIndexTimeoutMs: 2000,
  /** At shutdown, how long to wait for producers to switch to the next leader. */
  changeOverMs: 250,
  /** At shutdown, how long to wait for in-flight batches to be acknowledged. */
  drainMs: 3000,
  /** At shutdown, how long to wait after that for calls to end. */
  closeMs: 1000,
  shutdownMs: 8000,
  /** The timeout of a leadership transfer. */
  transferMs: 3000,
  /** How long a removed node's links stay open, so that it can learn of its removal. */
  removedLinkLingerMs: 1000,
  /** How long a new stream may take to get its initial settings before the outcome counts as unknown. */
  streamCreationMs: 10_000,
  /** How long the creation of a stream waits for the members to report their disk usage. */
  diskUsageTimeoutMs: 100,
  /** How long disk usage reports are cached for the creation of further streams. */
  diskUsageKnownMs: 5000,
  /** How long the deletion of a stream waits for its replicas to be notified. */
  streamDeletionMs: 5000,
  /** How long a membership change may take before its outcome counts as unknown. */
  memberChangeMs: 10_000,
  /** The minimum interval between a leader's retention checks of a stream. */
  retentionCheckMs: 1000,
  /** The delay after a failed retention check. */
  retentionRetryMs: 5000,
  /** The maximum interval between checks of the events' age, in case the clock is adjusted. */
  retentionAgeMs: 600_000,
  /** How long a node caches another node's report of a stream's leader. */
  leaderKnownMs: 500,
  /** While one replica does not respond, how often a node asks the other replicas for the stream's leader. */
  leaderPollMs: 200,
  /**
   * After this time, a node accepts the other replicas' claim that an unresponsive replica is the leader. By then they
   * would have elected a new leader if it had failed.
   */
  leaderHintDistrustMs: 800,
  /** The connect timeout for relaying a read, a producer or a consumer. */
  relayConnectMs: 1000,
  /** How long the result of a relayed write waits for a local replica that has nearly caught up. */
  relayedWriteMs: 250,
  /** How long a request for a stream's details waits for the leader to report replica lag. */
  replicaLagMs: 300,
  /** How often a node searches for the addresses of unreachable members. */
  memberSearchMs: 500,
  /** How often a node checks for unreachable members while all members are reachable. */
  memberCheckMs: 3000,
  /** The retry delay for reconciling the cluster state or a Raft configuration. */
  memberRetryMs: 100,
  /** How often a leader checks whether a stream's preferred leader can take over. */
  leaderReturnCheckMs: 1000,
  /** The minimum time for which a node leads a stream before transferring it back to its preferred leader. */
  leaderReturnMs: 5000,
  /** How often the leader of group 0 checks which members are connected. */
  awayCheckMs: 1000,
  /** The minimum and maximum timeout after which the replicas of an unreachable member are moved. */
  replaceAfterMsMin: 1000,
  replaceAfterMsMax: 30 * 86_400_000,
  /** How often a node checks that there is a leader, and logs the reason if not. */
  leaderCheckMs: 3000,
  /** How long a read that hits corruption waits for the repair. */
  repairWaitMs: 10_000,
  /** The timeout of one call that fetches records for a repair. */
  repairFetchMs: 3000,
  /** The retry delay after a failed repair, or after replication failed because of corruption. */
  repairRetryMs: 1000,
  /** The delay before the first scrub of sealed segments after startup, and the pause between its rounds. */
  scrubDelayMs: 3000,
  scrubPauseMs: 600_000,
  /** How often a node requests each peer's wall-clock time. */
  clockPollMs: 2000,
  /** How long a clock measurement stays valid. */
  clockReadingMs: 10_000,
  /** A measurement's error grows by this fraction of its age, which is far above real oscillator drift. */
  clockDriftRate: 0.001,
  /**
   * Clocks that differ by more than this are considered to disagree. It is far above a synchronized clock's error and
   * below any retention period.
   */
  clockToleranceMs: 10_000,
  /** The longest time that an unconfirmed clock must run steadily before it may expire events or reset log time. */
  clockTrustMs: 3_600_000,
  /** Pending clock requests remembered per peer. */
  pendingClockRequests: 8,
  /** How long a client's call may take, retries included. */
  clientTimeoutMs: 30_000,
  /** How long a client tries to reach its first node before it fails with UNREACHABLE. */
  clientConnectTimeoutMs: 5000,
  /**
   * A client tries another node if a response takes longer than this. It is about one election timeout, so a paused or
   * partitioned node costs little more than a dead one.
   */
  clientOverdueMs: 800,
  /**
   * If responses are slow, `clientOverdueMs` is temporarily raised. This limits both the raised value and how long it
   * applies.
   */
  clientOverdueMsMax: 10_000,
  /** How often a leader sends busy notices to a waiting producer. It is well below the client's timeout. */
  busyNoticeMs: 500,
  /** The backoff between a client's attempts, which doubles from the minimum to the maximum. */
  clientBackoffMinMs: 25,
  clientBackoffMaxMs: 250,
  /** Replaces `clientBackoffMaxMs` gradually, if failures continue for longer than an election. */
  clientOutageBackoffMs: 2000,
  /** How long a client waits for a response from a deposed leader, which may never send one. */
  clientFormerLeaderMs: 100,
  /** How long a client waits for a node without a leader to report one, before it tries the next node. */
  clientListenMs: 250,
  /** How long a client waits for another replica to start a read. */
  clientSpreadMs: 400,
  /** How long a client avoids a node that was silent, or a replica that could not serve a read. */
  clientAvoidMs: 10_000,
  /**
   * A client makes no further attempt if less than this is left of a call's timeout. A healthy node responds faster
   * than this.
   */
  clientAnswerMs: 200,
  /** The timeout of one attempt to open a producer. */
  clientOpenAttemptMs: 3000,
  /** A client's ping interval and ping timeout on a silent connection, which detect a paused node. */
  clientKeepaliveTimeMs: 3000,
  clientKeepaliveTimeoutMs: 3000,
  /** The ping interval and timeout on a connection with an open read, which may be silent for a long time. */
  clientReadKeepaliveTimeMs: 300,
  clientReadKeepaliveTimeoutMs: 700,
  /** How long a leader waits for another node to accept non-durable events. */
  nonDurableDeliveryMs: 1_000,
  /** How often a node writes to its status log. */
  statusIntervalMs: 1_000,
  /** A consumer group without consumers drops its buffered events after this time. */
  abandonedGroupMs: 5_000,
  /** How often a consumer group commits its position while all new events fail its filter. */
  groupPositionMs: 1_000,
  /** The minimum wait of the first pull from a lagging consumer group, whose events must be read first. */
  firstPullMs: 2_000,
  /** A trace's duration is rounded up to a multiple of this for a caller that may not see all events. */
  traceStepMs: 200,
} as const;
