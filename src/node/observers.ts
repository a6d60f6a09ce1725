import { type ActorId, BUDGET_NAMES, type BudgetName, type BudgetUse, type GroupId, LIMITS } from '../base/index.ts';
import type { Replication } from '../cluster/index.ts';
import { DEFAULT_STREAM } from '../event/index.ts';
import type { PeerLinks } from '../peer/index.ts';
import type { GroupObserver, Logger } from '../raft-group/index.ts';
import { roleOf } from '../service/index.ts';
import {
  failingCountOf,
  forwardedBatchOf,
  type StreamSettings,
  settingsAreEqual,
} from '../state-machines/stream/index.ts';
import type { RepairObserver, SpaceGuard } from '../storage/index.ts';
import {
  countLost,
  DEFAULT_GROUP,
  type Erasure,
  type NodeTransport,
  type PeerEvents,
  type Stream,
  type StreamObserver,
} from '../stream/index.ts';
import { type Metrics, RAFT_ROLES } from '../telemetry/index.ts';

const LOGGED_RANGES = 100;
const INDEX_PROGRESS = {
  build: { running: 'building the index', ended: 'the index has caught up' },
  repair: { running: 'index repair in progress', ended: 'index repair finished' },
};

/** Records a Raft group's events in the node-wide metrics and logs the important ones. */
export function observeGroup(
  self: ActorId,
  metrics: Metrics,
  logger: Logger,
  { group, streamName }: { readonly group: GroupId; readonly streamName: () => string | undefined },
  onElected: (term: number, stream: string | undefined) => void,
): GroupObserver {
  let lastLeader: ActorId | undefined;
  return {
    roleChanged: (role, term, leader) => {
      const stream = streamName() ?? (group === DEFAULT_GROUP ? DEFAULT_STREAM : undefined);
      const subject = subjectOf(group, stream);
      logger.info(
        { group, stream, role, term, leader },
        leader === undefined ? `${role}, no leader known for ${subject}` : `${role}, node ${leader} leads ${subject}`,
      );
      if (leader === undefined || leader === lastLeader) return;
      lastLeader = leader;
      metrics.leadershipChanges.inc();
      if (leader !== self) return;
      metrics.electionsWon.inc();
      onElected(term, streamName());
    },
    copied: (peer, { index }, bytes) => logger.info({ group, peer, index, bytes }, 'copied records from a peer'),
    copyFailed: (peer, { code, message }) =>
      logger.warn({ group, peer, code, reason: message }, 'failed to copy records from a peer; using another source'),
    campaigned: () => metrics.electionsStarted.inc(),
    persisted: (seconds, records) => {
      metrics.persistSeconds.observe(seconds);
      metrics.persistRecords.observe(records);
    },
    committed: (seconds) => metrics.appendSeconds.observe(seconds),
    knownAgain: () => metrics.knownAgain.inc(),
    outcomeUnknown: (batches) => metrics.outcomesUnknown.inc(batches),
    cutFailed: ({ code, message }) =>
      logger.warn({ group, code, reason: message }, 'failed to truncate the start of the log; will retry'),
  };
}

/** A replica can start before this node knows the name of its stream. */
function subjectOf(group: GroupId, stream: string | undefined): string {
  if (stream !== undefined) return `stream "${stream}"`;
  return group === 0 ? 'the cluster metadata' : `Raft group ${group}`;
}

/** Records a stream's activity in the metrics and logs the important parts. */
export function observeStream(
  metrics: Metrics,
  logger: Logger,
  group: GroupId,
  onErased: (erasure: Erasure) => void,
): StreamObserver {
  return {
    removed: (events) => metrics.eventsRemoved.inc(events),
    index: {
      progress: (kind, remainingEvents, progress) =>
        logger.info(
          { group, remainingEvents, progress },
          INDEX_PROGRESS[kind][remainingEvents > 0 ? 'running' : 'ended'],
        ),
      discarded: (reason) => {
        metrics.indexRebuilds.inc();
        logger.warn({ group, reason }, 'the index is corrupt; rebuilding it from the log');
      },
      fileCorrupt: (reason) => {
        metrics.indexRebuilds.inc();
        logger.warn({ group, reason }, 'a file of the index is corrupt; rebuilding it from the log');
      },
      paused: (reason) => logger.warn({ group, reason }, 'failed to update the index; will retry'),
      fileCopied: (bytes) => metrics.indexCopiedBytes.inc(bytes),
      copied: (peer, bytes) => logger.info({ group, peer, bytes }, 'copied the index from a peer'),
      copyFailed: (peer, reason) =>
        logger.warn({ group, peer, reason }, 'failed to copy the index from a peer; using another one or the log'),
    },
    schedule: {
      holdsRetention: (hold) =>
        logger.warn(
          { group, ...hold },
          'the stream exceeds its retention limits until a scheduled event is due or cancelled',
        ),
      releaseFailed: ({ code, message }) =>
        logger.warn({ group, code, reason: message }, 'failed to release scheduled events; will retry'),
      recurringRan: (events) => metrics.recurringRuns.inc(events),
      recurringPaused: (schedule, reason) => logger.warn({ group, schedule, reason }, 'paused a recurring schedule'),
    },
    erasure: {
      erased: (erasure) => {
        const { id, events, copies, account, reason } = erasure;
        onErased(erasure);
        metrics.erasedEvents.inc(events + copies);
        logger.info({ group, id, events, copies, account, reason }, 'erased events');
      },
      purged: (through) => logger.info({ group, through }, 'purged erased events from this replica'),
      purgeDelayed: ({ code, message }) =>
        logger.warn({ group, code, reason: message }, 'failed to purge erased events; will retry'),
      copyDeleted: (path) =>
        logger.warn({ group, path }, 'deleted a quarantined or replaced copy, because it may hold erased events'),
      eventsLost: (counters) =>
        logger.error(
          { group, ranges: counters.length, counters: counters.slice(0, LOGGED_RANGES) },
          'a purge has removed events that were never erased, so this replica lacks them; ' +
            'see "Events lost in a purge" in docs/operations/runbook.md',
        ),
    },
    retentionFailed: ({ code, message }) =>
      logger.warn({ group, code, reason: message }, 'failed to apply retention limits; will retry'),
  };
}

/** Routes incoming peer messages to the local Raft groups and counts them. */
export function countedEvents(metrics: Metrics, here: () => Replication): PeerEvents {
  return {
    onHeard: (from) => here().groups.onHeard(from),
    configuredNode: (group, actor) => here().groups.configuredNode(group, actor),
    onMessage: (from, group, message, records) => {
      metrics.messagesReceived.inc({ type: message.type });
      here().groups.onMessage(from, group, message, records);
    },
    onClock: (from, message) => here().groups.onClock(from, message),
    onForward: (from, group, batch) => here().streams.onForward(from, group, batch),
    onLink: (peer, state) => here().groups.onLink(peer, state),
    onFetch: (...request) => here().groups.onFetch(...request),
    onCopy: (request) => here().groups.onCopy(request),
    onFetchIndex: (request) => here().streams.onFetchIndex(request),
  };
}

/** Wraps the peer links to count outgoing messages. */
export function countedTransport(metrics: Metrics, links: PeerLinks): NodeTransport {
  return {
    send: (to, group, message, records) => {
      metrics.messagesSent.inc({ type: message.type });
      return links.send(to, group, message, records);
    },
    forward: (to, group, command) => {
      const batch = forwardedBatchOf(command);
      metrics.forwarded.inc();
      return links.forward(to, group, batch);
    },
    heartbeat: (to) => links.heartbeat(to),
    sendClock: (to, message) => links.sendClock(to, message),
    copyLog: (...request) => links.copyLog(...request),
  };
}

/** The parts of a cluster member that the gauges read. */
interface Mirrored {
  readonly replication: Replication;
  readonly links: PeerLinks;
  readonly quarantined: { readonly all: readonly unknown[] };
}

/** Updates the gauges from the cluster member's state on every scrape. */
export function collectMemberMetrics(
  { replication, links, quarantined }: Mirrored,
  space: SpaceGuard,
  metrics: Metrics,
  measuredStreams: number,
): void {
  const { groups: host } = replication;
  metrics.onCollect(() => {
    const groups = [...host.all];
    metrics.raftGroups.set(groups.length);
    metrics.quarantinedReplicas.set(quarantined.all.length);
    metrics.cacheBytes.set(host.cachedBytes);
    metrics.quiescedGroups.set(groups.filter(({ isQuiesced }) => isQuiesced).length);
    metrics.clockSkew.reset();
    for (const [peer, skewMs] of host.clocks.skewsMs()) metrics.clockSkew.set({ peer }, skewMs / 1000);
    metrics.peerLinks.reset();
    for (const [peer, state] of links.states()) metrics.peerLinks.set({ peer }, state);
    metrics.diskFreeBytes.set(Math.max(0, space.freeBytes));
    metrics.diskMinFreeBytes.set(space.thresholdBytes);
    metrics.diskBallastBytes.set(space.ballastBytes);
    metrics.diskPressure.set(space.pressure);
    const measured = oldestStreams(replication, measuredStreams);
    mirrorStreams(replication, metrics, measured);
    return Promise.all([mirrorConsumerGroups(measured, metrics), mirrorProjections(measured, metrics)]);
  });
}

/**
 * Totals cover all streams. Only the cluster's oldest streams get per-stream metrics, so all nodes pick the same
 * streams.
 */
function mirrorStreams(
  { streams, cluster }: Replication,
  metrics: Metrics,
  measured: ReadonlyMap<string, Stream>,
): void {
  const all = [...streams.all];
  const roles = all.map(roleOf);
  for (const role of RAFT_ROLES) metrics.streams.set(role, roles.filter((each) => each === role).length);
  metrics.membersAway.set(cluster.state.members.filter(({ isAway }) => isAway).length);
  metrics.leaderlessStreams.set(all.filter(({ group }) => group.leader === undefined).length);
  metrics.indexLagEvents.set(all.reduce((sum, { index }) => sum + index.lagEvents, 0));
  metrics.indexMemoryBytes.set(streams.indexMemoryBytes);
  metrics.purgePendingSeconds.set(all.reduce((max, { purge }) => Math.max(max, purge.progress.pendingMs), 0) / 1000);
  metrics.purgeLostEvents.set(all.reduce((sum, { purge }) => sum + countLost(purge.progress.lost), 0));
  metrics.logBytes.set(all.reduce((sum, { group }) => sum + group.storedBytes, 0));
  for (const each of byStream(metrics)) each.reset();
  for (const [name, stream] of measured) mirrorStream(name, stream, metrics);
}

/** This node's replicas of the cluster's oldest streams, by name. */
function oldestStreams({ streams, cluster }: Replication, count: number): Map<string, Stream> {
  const found = new Map<string, Stream>();
  const named = cluster.state.streams.length === 0 ? [DEFAULT] : cluster.state.streams;
  for (const { name, group } of named.slice(0, count)) {
    const stream = streams.get(group);
    if (stream !== undefined) found.set(name, stream);
  }
  return found;
}

/** Used until the cluster's first leader has created the catalogue. */
const DEFAULT = { name: DEFAULT_STREAM, group: DEFAULT_GROUP };

function byStream(metrics: Metrics): readonly { reset(): void }[] {
  const { raftTerm, leaderKnown, isLeader, commitIndex, appliedIndex, lastIndex, matchIndex, replicationLag } = metrics;
  const { streamBytes, logBeginIndex, firstCounter } = metrics;
  return [
    ...[raftTerm, leaderKnown, isLeader, commitIndex, appliedIndex, lastIndex, matchIndex, replicationLag],
    ...[streamBytes, logBeginIndex, firstCounter, metrics.scheduledEvents],
    ...[metrics.retentionHeldBytes, metrics.retentionMaxBytes],
    ...[metrics.recurringSchedules, metrics.recurringStopped],
  ];
}

function mirrorStream(name: string, stream: Stream, metrics: Metrics): void {
  const { group } = stream;
  const labels = { stream: name };
  metrics.raftTerm.set(labels, group.term);
  metrics.leaderKnown.set(labels, group.leader === undefined ? 0 : 1);
  metrics.isLeader.set(labels, group.role === 'leader' ? 1 : 0);
  metrics.commitIndex.set(labels, group.commitIndex);
  metrics.appliedIndex.set(labels, stream.state.appliedIndex);
  metrics.lastIndex.set(labels, group.tail.index);
  metrics.streamBytes.set(labels, group.storedBytes);
  metrics.logBeginIndex.set(labels, group.begin.index);
  metrics.firstCounter.set(labels, stream.state.ancestry.firstFrom(stream.first.firstCounter));
  metrics.scheduledEvents.set(labels, stream.state.schedule?.pending ?? 0);
  const { hold } = stream.retention;
  if (hold !== undefined) metrics.retentionHeldBytes.set({ ...labels, group: hold.group ?? '' }, hold.bytes);
  const { maxBytes } = stream.state.settings ?? {};
  if (maxBytes !== undefined) metrics.retentionMaxBytes.set(labels, maxBytes);
  const { recurring } = stream;
  metrics.recurringSchedules.set(labels, recurring.all.length);
  metrics.recurringStopped.set(labels, recurring.all.filter((each) => recurring.stopOf(each) !== undefined).length);
  for (const [peer, index] of group.matchIndexes() ?? []) {
    metrics.matchIndex.set({ ...labels, peer }, index);
    metrics.replicationLag.set({ ...labels, peer }, Math.max(0, group.tail.index - index));
  }
}

/** Counts and logs the corruption that storage detects and repairs. */
export function observeRepairs(metrics: Metrics, logger: Logger): RepairObserver {
  return {
    damaged: (group, segment, damage) => {
      metrics.damageFound.inc();
      logger.warn(
        { group, segment, reason: damage.message },
        'a segment is corrupt; the affected records will not be served',
      );
    },
    repaired: (group, segment, { from, to, fetched }) => {
      metrics.segmentsRepaired.inc();
      metrics.recordsFetched.inc(fetched);
      logger.warn({ group, segment, from, to, fetched }, 'a corrupt segment was rebuilt');
    },
    notRepaired: (group, segment, reason) =>
      logger.warn({ group, segment, reason }, 'failed to rebuild a corrupt segment; will retry'),
    fileDamaged: (path, reason) => {
      metrics.damageFound.inc();
      logger.warn({ path, reason }, 'the scrub found a corrupt file');
    },
    fileRepaired: (path) => {
      metrics.segmentsRepaired.inc();
      logger.warn({ path }, 'a corrupt file was rebuilt');
    },
    fileNotRepaired: (path, reason) => logger.warn({ path, reason }, 'failed to rebuild a corrupt file; will retry'),
    scrubbed: (bytes) => metrics.scrubbedBytes.inc(bytes),
  };
}

/** Logs a notice if the retention options differ from the current settings, since they only apply to a new stream. */
export function logIgnoredRetention({ state }: Stream, given: StreamSettings, logger: Logger): void {
  const { settings } = state;
  if (settings === undefined || Object.keys(given).length === 0 || settingsAreEqual(settings, given)) return;
  logger.info(
    { given, inForce: settings },
    '--max-events, --max-bytes, --max-age and --keep-unfinished apply only when the stream is created and have ' +
      'no effect now; change retention with flotilla stream set',
  );
}

/** Updates the usage and limit gauges of each budget on every scrape. */
export function mirrorBudgets(metrics: Metrics, budgets: Readonly<Record<BudgetName, BudgetUse>>): void {
  metrics.onCollect(() => {
    for (const name of BUDGET_NAMES) {
      metrics.budgetUsed.set(name, budgets[name].used);
      metrics.budgetLimit.set(name, budgets[name].limit);
    }
  });
}

export function mirrorCertificate(metrics: Metrics, certificates: { readonly expiresMs: number } | undefined): void {
  metrics.onCollect(() => metrics.certificateExpiry.set((certificates?.expiresMs ?? 0) / 1000));
}

/** Refreshes the metrics of the projections of the streams that this node leads. */
async function mirrorProjections(
  streams: ReadonlyMap<string, Stream>,
  { projections: metrics }: Metrics,
): Promise<void> {
  const led = [...streams].filter(([, { group }]) => group.role === 'leader');
  const checks = led.flatMap(([stream, { state, projectionMonitor }]) =>
    state.projections.map(async (projection) => ({
      labels: { stream, projection: projection.name },
      health: await projectionMonitor.healthOf(projection),
    })),
  );
  const projections = await Promise.all(checks);
  for (const metric of Object.values(metrics)) metric.reset();
  for (const { labels, health } of projections) {
    metrics.lag.set(labels, health.lag);
    metrics.stalled.set(labels, health.stalledMs / 1000);
    metrics.state.set(labels, health.state);
  }
}

/** Refreshes the metrics of the consumer groups of the streams that this node leads. */
async function mirrorConsumerGroups(
  streams: ReadonlyMap<string, Stream>,
  { consumerGroups: metrics }: Metrics,
): Promise<void> {
  const led = [...streams].filter(([, { group }]) => group.role === 'leader');
  const counting = led.flatMap(([stream, { state, consumers }]) =>
    state.groups.all().map(async (group) => ({
      labels: { stream, group: group.name },
      group,
      consumers,
      end: state.lastCounter,
      ancestry: state.ancestry,
      stats: await consumers.count(group, LIMITS.backlogScrapeMs),
    })),
  );
  const groups = await Promise.all(counting);
  // Resetting after the wait keeps concurrent scrapes from adding to the same counters.
  for (const metric of Object.values(metrics)) metric.reset();
  for (const { labels, group, consumers, end, ancestry, stats } of groups) {
    metrics.lag.set(labels, stats.lag);
    metrics.backlog.set(labels, stats.backlog);
    metrics.backlogAge.set(labels, stats.backlogAgeMs / 1000);
    metrics.stalled.set(labels, consumers.healthOf(group, stats).stalledMs / 1000);
    metrics.uncounted.set(labels, ancestry.count(stats.backlogCountedThrough + 1, end));
    metrics.inFlight.set(labels, stats.inFlight);
    metrics.failing.set(labels, failingCountOf(group));
    metrics.declined.set(labels, stats.declined);
    metrics.throttled.set(labels, stats.throttled ?? 0);
    metrics.postponed.set(labels, stats.postponed ?? 0);
    metrics.heldKeys.set(labels, stats.heldKeys ?? 0);
    metrics.missed.set(labels, stats.missed ?? 0);
    metrics.parked.set(labels, stats.parked);
    metrics.acknowledged.inc(labels, group.acknowledged);
    metrics.redelivered.inc(labels, group.redelivered);
    metrics.skipped.inc(labels, stats.skipped);
    metrics.parkedLost.inc(labels, group.parkedLoss?.count ?? 0);
  }
}
