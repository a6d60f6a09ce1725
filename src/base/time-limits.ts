/** How long things take at most, and how often they happen: a part of `LIMITS`, for its readers. */
export const TIME_LIMITS = {
  electionTimeoutMsMin: 50,
  electionTimeoutMsMax: 60_000,
  heartbeatIntervalMsMin: 10,
  watchdogTimeoutMsMin: 1_000,
  watchdogTimeoutMsMax: 3_600_000,
  /** How long the marker of a write may wait for its fsync. */
  markerSyncMs: 50,
  /** The journal is drained when its first record is so old. */
  journalAgeMs: 10_000,
  /** A journal that fills uses its file again for so long. */
  journalFileAgeMs: 60_000,
  /** So many election time-outs may pass between sparse heartbeats while their node is heard. */
  missedSparseHeartbeats: 5,
  /** How long a follower may not know of a commit that no append has told it of … */
  commitNoticeMs: 5,
  /** … and how much longer where many groups are awake. */
  commitNoticePeriodMs: 25,
  /** How long a node waits, after it stopped leading, for the fate of what it had proposed. */
  outcomeWaitMs: 2000,
  /** The same where it stopped because no majority answered: it will hardly hear of that. */
  outcomeWaitUnheardMs: 250,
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
  /** How long a stop waits for producers to go over to the next leader … */
  changeOverMs: 250,
  /** … for batches under way to be answered … */
  drainMs: 3000,
  /** … and then for calls to end. */
  closeMs: 1000,
  shutdownMs: 8000,
  /** How long a voter has to take leadership over that it was handed. */
  transferMs: 3000,
  /**
   * How long a node that was removed from the cluster can still talk to the others, so that it may hear of its removal.
   */
  farewellMs: 1000,
  /** How long a new stream may take to get its first settings, before its outcome counts as unknown. */
  streamCreationMs: 10_000,
  /** How long a new stream waits for the members to tell what they store. */
  diskUsageTimeoutMs: 100,
  /** How long their answers serve for further streams. */
  diskUsageKnownMs: 5000,
  /** How long the deletion of a stream waits for its replicas to hear of it. */
  streamDeletionMs: 5000,
  /** How long a change of the members may take before its outcome counts as unknown. */
  memberChangeMs: 10_000,
  /** How often the leader looks, at most, whether a stream holds more than its settings allow … */
  retentionCheckMs: 1000,
  /** … and how soon again where that failed … */
  retentionRetryMs: 5000,
  /** … and how long, at most, before what is kept has its age looked at: the clock may be set meanwhile. */
  retentionAgeMs: 600_000,
  /** For how long a node relies on what another one has said of a stream's leader … */
  leaderKnownMs: 500,
  /** … how often it asks the other replicas while one of them does not answer … */
  leaderAskMs: 200,
  /** … and when it believes them that this one leads: they would have elected another one by then. */
  leaderDoubtMs: 800,
  /** How long a node waits for the connection on which it passes on a read, a producer or a member of a group. */
  relayConnectMs: 1000,
  /** How long a node that shows a stream waits for its leader to tell the lag of the replicas. */
  replicaLagMs: 300,
  /** How often a node looks for members that are not where they were … */
  memberSearchMs: 500,
  /** … and, while it misses none, whether it does. */
  memberCheckMs: 3000,
  /** How soon a leader tries again to bring the cluster's state or a configuration in line with the members. */
  memberRetryMs: 100,
  /** How often a leader looks whether the member that is to lead a stream can do so … */
  leaderReturnCheckMs: 1000,
  /** … and how long it has led, at least, when it hands the stream over. */
  leaderReturnMs: 5000,
  /** How often the leader of the cluster looks which members it is linked with … */
  awayCheckMs: 1000,
  /** … and what may be set as the time after which a member that is gone counts as away. */
  replaceAfterMsMin: 1000,
  replaceAfterMsMax: 30 * 86_400_000,
  /** How often a node looks whether there is a leader, and says why not. */
  leaderCheckMs: 3000,
  /** How long a read that met damage waits for its repair … */
  repairWaitMs: 10_000,
  /** … one call that fetches records for it … */
  repairFetchMs: 3000,
  /** … and how soon what could not be repaired, or replicated for that reason, is tried again. */
  repairRetryMs: 1000,
  /** When the first round of verifying sealed segments begins after a start, and the next one after a round. */
  scrubDelayMs: 3000,
  scrubPauseMs: 600_000,
  /** How often a node asks each peer for its time of day … */
  clockAskMs: 2000,
  /** … and how long an answer counts … */
  clockReadingMs: 10_000,
  /** … while it gets less certain by this part of its age: far more than two quartzes part by. */
  clockDriftRate: 0.001,
  /** Clocks that are further apart do not agree: far above the error of a kept clock, far below any useful age. */
  clockToleranceMs: 10_000,
  /** How long, at most, a clock that nothing confirms goes steadily before it gives up events or sets log time back. */
  clockTrustMs: 3_600_000,
  /** Questions to one peer without an answer that are remembered. */
  clockQuestions: 8,
  /** How long a client's call may take, retries included. */
  clientTimeoutMs: 30_000,
  /** How long a client looks for a first node that answers before it says UNREACHABLE. */
  clientConnectTimeoutMs: 5000,
  /**
   * An answer that takes longer than this is overdue, and a client asks another node. About an election time-out: a
   * node that is paused or cut off costs little more than one that has died …
   */
  clientOverdueMs: 800,
  /** … but so long at most, and for so long, where answers take longer: see AnswerTimeout. */
  clientOverdueMsMax: 10_000,
  /** A leader that owes a producer an answer tells it so often that it still leads: well before that is overdue. */
  busyNoticeMs: 500,
  /** Between the attempts of a client; doubles from the first to the second. */
  clientBackoffMinMs: 25,
  clientBackoffMaxMs: 250,
  /** How long a client waits for the answer of a leader that another one has replaced: it may never come. */
  clientFormerLeaderMs: 100,
  /** How long a client waits for a node that knows no leader to tell of one, before it asks the next node. */
  clientListenMs: 250,
  /** What is left of a call's time when a client makes no further attempt at it: a node that answers does so sooner. */
  clientAnswerMs: 200,
  /** How long a client waits for a producer to be opened before it asks again … */
  clientOpenAttemptMs: 3000,
  /** … and how long, where the cluster's version is too old, for it to be raised. */
  clientUpgradeMs: 3000,
  /** A client pings a silent connection so often, and leaves it where no answer comes: its node may be paused. */
  clientKeepaliveTimeMs: 3000,
  clientKeepaliveTimeoutMs: 3000,
  /** The same for one on which a read is open, which may have nothing to tell for long. */
  clientReadKeepaliveTimeMs: 300,
  clientReadKeepaliveTimeoutMs: 700,
  /** A leader waits so long for another node to take events that are not stored. */
  hearingMs: 1_000,
  /** How often a node writes to its status log. */
  statusIntervalMs: 1_000,
  /** A consumer group without members gives up what it has read after this time. */
  abandonedGroupMs: 5_000,
  /** How often a consumer group commits its position while only events come that do not concern it. */
  groupPositionMs: 1_000,
  /** The first pull of a group that lags waits at least so long for its events: they have to be read first. */
  firstPullMs: 2_000,
  /** A trace takes a multiple of this for a caller that may not see all events. */
  traceStepMs: 200,
} as const;
