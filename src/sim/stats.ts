/** Creates zeroed counters of the scenarios that a run covered. A run that covers too few proves nothing. */
export function emptyStats() {
  return {
    elections: 0,
    crashes: 0,
    /** Power failures and crashes that lost unsynced writes. */
    lostWrites: 0,
    truncations: 0,
    /** Committed records that advanced the start of the log. */
    retentions: 0,
    /** Those of them that a search for unfinished jobs allowed. */
    finishedRetentions: 0,
    /** Log compactions on a replica. */
    cuts: 0,
    /** Snapshots that followers installed. */
    snapshots: 0,
    /** Committed Raft configurations. */
    memberChanges: 0,
    transfers: 0,
    ...noSavedMessages(),
    ...noLogCopies(),
    /** Processes that stopped themselves after a failed fsync, a full disk or corruption found at run time. */
    failStops: 0,
    ...noCorruption(),
    /** Nodes that were added through group 0. */
    joined: 0,
    /** Nodes that left the cluster. */
    left: 0,
    /** Nodes that left because they had lost durable data. */
    replacements: 0,
    committed: 0,
    produced: 0,
    acknowledged: 0,
    unknownOutcomes: 0,
    /** Acknowledgements of batches that were already acknowledged. */
    knownAgain: 0,
    /** Batches that were rejected because of their producer's epoch or sequence. */
    sequenceRefusals: 0,
    producersOpened: 0,
    ...noConditions(),
    readsConfirmed: 0,
    recordsRead: 0,
    /** Attempts to impersonate a member that were rejected. */
    outsidersRefused: 0,
    slowSyncs: 0,
    /** Events delivered to filtered tails. */
    globEvents: 0,
    /** Reads of filtered tails that the index served, with or without matches. */
    indexAnswers: 0,
    /** Events delivered to consumers, and parked events that were replayed. */
    deliveries: 0,
    replays: 0,
    ordersChanged: 0,
    channelsChanged: 0,
    aggregateSnapshots: 0,
    /** Completed erasures, and the disks that were searched after a purge. */
    erasures: 0,
    purges: 0,
    ...noTimeChanges(),
    ...noIndexCopies(),
  };
}

function noIndexCopies() {
  return {
    /** Copies that added runs of a peer to an index. */
    indexCopies: 0,
    /** Crashes, corrupt files and erasures during a copy, and requests for a file that the peer had deleted. */
    crashedCopies: 0,
    corruptCopies: 0,
    erasuresInCopies: 0,
    outdatedCopies: 0,
  };
}

function noSavedMessages() {
  return {
    /** Times that a replica of an idle Raft group quiesced. */
    quiesced: 0,
    /** Heartbeats that a leader sent for reads while it stayed quiesced. */
    quiescedReads: 0,
    /** Acknowledgements of passive followers. */
    passiveAcknowledgements: 0,
  };
}

function noLogCopies() {
  return {
    /** Rounds of a copy that replicas installed, the parts that they received, and the corrupt ones among them. */
    logCopies: 0,
    copiedParts: 0,
    corruptParts: 0,
  };
}

function noTimeChanges() {
  return {
    /** Wall-clock jumps, including corrections. */
    clocksSet: 0,
    /** Resets of log time. */
    logTimesSetBack: 0,
    /** Times that retention deleted events solely because of their age. */
    agedOut: 0,
  };
}

function noConditions() {
  return {
    /** Conditional appends that succeeded. */
    conditionsHeld: 0,
    /** Conditional appends that were rejected because of their conditions. */
    conditionsBroken: 0,
    /**
     * Appends whose condition was a query, counted separately if they succeeded or failed, and the events that their
     * loads returned.
     */
    queriesHeld: 0,
    queriesBroken: 0,
    taggedEventsLoaded: 0,
  };
}

function noCorruption() {
  return {
    damages: 0,
    /** Nodes that stopped with DATA_LOSS after corruption. */
    damagesRefused: 0,
    /** Files and directories that were replaced by a copy from before the last start, and the journals among them. */
    staleFiles: 0,
    staleJournals: 0,
    /** Replicas that were quarantined, and replacements that became voters. */
    quarantines: 0,
    rejoins: 0,
  };
}

export type SimulationStats = ReturnType<typeof emptyStats>;

export function statNames(stats: SimulationStats): (keyof SimulationStats)[] {
  const isStat = (name: string): name is keyof SimulationStats => Object.hasOwn(stats, name);
  return Object.keys(stats).filter(isStat);
}

export function addStats(total: SimulationStats, stats: SimulationStats): void {
  for (const name of statNames(total)) total[name] += stats[name];
}
