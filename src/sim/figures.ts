/** What a run has met, all of it nothing so far. A run that meets too little has shown nothing. */
export function noFigures() {
  return {
    elections: 0,
    crashes: 0,
    /** Power cuts and ends of processes that took something that was on its way to the disk. */
    lostWrites: 0,
    truncations: 0,
    /** Times that a log said that it begins later. */
    retentions: 0,
    /** Logs that began later than before … */
    cuts: 0,
    /** … and followers' that were replaced by what stands before another's begin. */
    snapshots: 0,
    /** Configurations that were committed. */
    memberChanges: 0,
    transfers: 0,
    /** Times that a node quiesced, because nothing happened in the group. */
    quiesced: 0,
    /** Processes that stopped by themselves: a failed fsync, a full disk, damage found while running. */
    failStops: 0,
    ...noCorruption(),
    /** Nodes that were taken in by a command of group 0 … */
    joined: 0,
    /** … and that have left, … */
    left: 0,
    /** … because they had lost what they had promised. */
    replacements: 0,
    committed: 0,
    produced: 0,
    acknowledged: 0,
    unknownOutcomes: 0,
    /** Acknowledgements of batches that had one before. */
    knownAgain: 0,
    /** Batches that were refused because of what their producer has in the stream. */
    sequenceRefusals: 0,
    producersOpened: 0,
    /** Appends with conditions that went in … */
    conditionsHeld: 0,
    /** … and that were refused for them. */
    conditionsBroken: 0,
    readsConfirmed: 0,
    recordsRead: 0,
    /** Times that a stranger passed itself off as a member, and was not let in. */
    outsidersRefused: 0,
    slowSyncs: 0,
    /** Events that tails with a glob were given … */
    globEvents: 0,
    /** … and times that an index told them what matches, or that nothing does. */
    indexAnswers: 0,
    /** Events that members of a consumer group were given, and parked ones that were to come again. */
    deliveries: 0,
    replays: 0,
    channelsChanged: 0,
    aggregateSnapshots: 0,
    /** Times of day that were set to something wrong, or right again. */
    clocksSet: 0,
    /** Times that log time was set back. */
    logTimesSetBack: 0,
    /** Times that events were given up for nothing but their age. */
    agedOut: 0,
  };
}

function noCorruption() {
  return {
    damages: 0,
    /** Damage that a start has refused to go on with. */
    damagesRefused: 0,
    /** Files and directories that were replaced by a copy from before the last start, and the journals among them. */
    staleFiles: 0,
    staleJournals: 0,
    /** Replicas that were quarantined, and replacements that became voters. */
    quarantines: 0,
    rejoins: 0,
  };
}

export type Figures = ReturnType<typeof noFigures>;

export function figureNames(figures: Figures): (keyof Figures)[] {
  const isFigure = (name: string): name is keyof Figures => Object.hasOwn(figures, name);
  return Object.keys(figures).filter(isFigure);
}

export function addFigures(total: Figures, figures: Figures): void {
  for (const name of figureNames(total)) total[name] += figures[name];
}
