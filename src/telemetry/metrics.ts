import { collectDefaultMetrics, Registry } from 'prom-client';
import { ACTIONS, BUDGET_NAMES, ERRORS, type ErrorCode, isErrorCode, PROJECTION_STATES } from '../base/index.ts';
import type { DiskPressure, Message } from '../raft/index.ts';
import type { LinkState } from '../raft-group/index.ts';
import { EventLoopMonitor } from './event-loop-delay.ts';
import { type Instruments, instrumentsOf } from './instruments.ts';

export const RAFT_ROLES = ['leader', 'follower', 'candidate', 'learner'] as const;

const DISK_PRESSURES = ['ok', 'low', 'full'] as const satisfies readonly DiskPressure[];

const LINK_STATES = ['open', 'closed', 'refused'] as const satisfies readonly LinkState[];

const MESSAGE_TYPES = [
  'vote-request',
  'vote-response',
  'append',
  'append-result',
  'heartbeat',
  'heartbeat-result',
  'timeout-now',
  'read-index-request',
  'read-index-response',
  'snapshot',
  'snapshot-result',
  'replica-notice',
] as const satisfies readonly Message['type'][];

const ERROR_CODES: readonly ErrorCode[] = Object.keys(ERRORS).filter(isErrorCode);

/** Buckets from half a millisecond to a producer's maximum wait. */
const APPEND_SECONDS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
const PERSIST_SECONDS = [0.0001, 0.00025, ...APPEND_SECONDS];
const PERSIST_RECORDS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024];

export type Metrics = ReturnType<typeof createMetrics>;

/**
 * The metrics of one node, in a dedicated registry. docs/reference/metrics.md is generated from them. Without
 * `ownsProcess`, it omits `process_*` and `nodejs_*`, whose observers can never be removed.
 */
export function createMetrics({ ownsProcess = true } = {}) {
  return registerMetrics(new Registry(), ownsProcess);
}

export function registerMetrics(registry: Registry, ownsProcess: boolean) {
  const instruments = instrumentsOf(registry);
  const callbacks: (() => unknown)[] = [];
  const processGauges = processMetrics(instruments);
  const eventLoop = new EventLoopMonitor();
  callbacks.push(() => {
    const { p50Seconds, p99Seconds, maxSeconds, stallMaxSeconds } = eventLoop.read();
    processGauges.eventLoopDelayP50.set(p50Seconds);
    processGauges.eventLoopDelayP99.set(p99Seconds);
    processGauges.eventLoopDelayMax.set(maxSeconds);
    processGauges.eventLoopStallMax.set(stallMaxSeconds);
  });
  if (ownsProcess) addDefaultMetrics(registry);
  return {
    ...raftMetrics(instruments),
    ...trafficMetrics(instruments),
    ...storageMetrics(instruments),
    ...retentionMetrics(instruments),
    ...indexMetrics(instruments),
    ...peerMetrics(instruments),
    ...budgetMetrics(instruments),
    consumerGroups: { ...consumerGroupGauges(instruments), ...consumerGroupCounters(instruments) },
    projections: projectionMetrics(instruments),
    backup: backupMetrics(instruments),
    certificateExpiry: instruments.gauge(
      'flotilla_certificate_expiry_timestamp_seconds',
      'Unix time at which the certificate presented to clients expires, or 0 on an unsecured node.',
    ),
    threads: threadMetrics(instruments),
    ...processGauges,
    /** Runs `callback` at the start of each scrape, so that it can update gauges. */
    onCollect: (callback: () => unknown): void => {
      callbacks.push(callback);
    },
    /** Returns all metrics in the Prometheus text format. */
    exposition: async (): Promise<{ readonly contentType: string; readonly body: string }> => {
      await Promise.all(callbacks.map((callback) => callback()));
      return { contentType: registry.contentType, body: await registry.metrics() };
    },
    /** Stops sampling the process metrics. */
    close: (): void => eventLoop.close(),
  };
}

function raftMetrics({ counter, gauge, gaugeBy, gaugeByStream, gaugeByStreamAndPeer }: Instruments) {
  return {
    streams: gaugeBy('flotilla_streams', 'Stream replicas on this node, by Raft role.', 'role', RAFT_ROLES),
    membersAway: gauge(
      'flotilla_members_away',
      'Cluster members that have been unreachable for longer than --replace-after.',
    ),
    leaderlessStreams: gauge('flotilla_streams_without_leader', 'Stream replicas on this node with no known leader.'),
    raftTerm: gaugeByStream('flotilla_raft_term', "Raft's current term."),
    leaderKnown: gaugeByStream('flotilla_raft_leader_known', '1 while this node leads or knows the leader, else 0.'),
    isLeader: gaugeByStream('flotilla_raft_is_leader', '1 while this node leads, else 0.'),
    raftGroups: gauge('flotilla_raft_groups', 'Raft groups that this node has a replica of.'),
    quiescedGroups: gauge(
      'flotilla_raft_quiesced_groups',
      'Idle Raft groups on this node that have stopped their heartbeats.',
    ),
    electionsStarted: counter('flotilla_raft_elections_started_total', 'Elections that this node started.'),
    electionsWon: counter('flotilla_raft_elections_won_total', 'Elections that this node won.'),
    leadershipChanges: counter('flotilla_raft_leadership_changes_total', 'Leader changes observed by this node.'),
    commitIndex: gaugeByStream('flotilla_raft_commit_index', 'Last log index that this node knows is committed.'),
    appliedIndex: gaugeByStream('flotilla_raft_applied_index', 'Last log index applied and readable on this node.'),
    lastIndex: gaugeByStream('flotilla_raft_last_index', "Last index of this node's log."),
    matchIndex: gaugeByStreamAndPeer(
      'flotilla_raft_match_index',
      'Leader only: last log index known to be replicated to the peer.',
    ),
    replicationLag: gaugeByStreamAndPeer(
      'flotilla_raft_replication_lag_entries',
      'Leader only: number of log entries by which the peer lags.',
    ),
  };
}

function trafficMetrics({ counter, counterBy, gauge, histogram }: Instruments) {
  return {
    eventsIn: counter('flotilla_events_in_total', 'Events received from producers and acknowledged by this node.'),
    bytesIn: counter(
      'flotilla_events_in_bytes_total',
      'Encoded size of the batches received from producers and acknowledged by this node.',
    ),
    batchesIn: counter('flotilla_batches_in_total', 'Batches received from producers and acknowledged by this node.'),
    eventsOut: counter('flotilla_events_out_total', 'Events that this node sent to consumers.'),
    bytesOut: counter('flotilla_events_out_bytes_total', 'Size of the events that this node sent to consumers.'),
    appendSeconds: histogram(
      'flotilla_append_duration_seconds',
      'Leader only: time from proposing a batch to committing it.',
      APPEND_SECONDS,
    ),
    forwarded: counter('flotilla_forwarded_batches_total', 'Batches that this node forwarded to the leader.'),
    refusals: counterBy(
      'flotilla_refusals_total',
      'Batches that this node did not acknowledge, by error code.',
      'code',
      ERROR_CODES,
    ),
    rateLimited: counterBy(
      'flotilla_rate_limited_total',
      'Requests and producer batches rejected by a rate limit, by action.',
      'action',
      ACTIONS,
    ),
    deadLetters: counter('flotilla_dead_letters_total', 'Invalid events that this node acknowledged as dead letters.'),
    knownAgain: counter('flotilla_duplicate_batches_total', 'Retried batches that were deduplicated.'),
    outcomesUnknown: counter(
      'flotilla_outcomes_unknown_total',
      'Batches proposed through this node whose outcome is unknown.',
    ),
    produceStreams: gauge('flotilla_produce_streams', 'Open produce streams.'),
    readStreams: gauge('flotilla_read_streams', 'Open read streams.'),
  };
}

function indexMetrics({ counter, gauge }: Instruments) {
  return {
    erasedEvents: counter('flotilla_erased_events_total', 'Events and copies that this node has erased as a leader.'),
    purgePendingSeconds: gauge(
      'flotilla_purge_pending_seconds',
      'How long the oldest purge on this node has been due since the node started, or 0.',
    ),
    purgeLostEvents: gauge(
      'flotilla_purge_lost_events',
      'Retained events that a purge has removed from this node without an erasure.',
    ),
    indexLagEvents: gauge(
      'flotilla_index_lag_events',
      'Applied events that the open indexes of this node do not cover yet.',
    ),
    indexMemoryBytes: gauge(
      'flotilla_index_memory_bytes',
      'Memory used by the memory tables and cached blocks of all indexes.',
    ),
    indexCopiedBytes: counter('flotilla_index_copied_bytes_total', 'Bytes of index files fetched from peers.'),
    indexRebuilds: counter(
      'flotilla_index_rebuilds_total',
      'Indexes that were found corrupt and rebuilt from the log.',
    ),
  };
}

function retentionMetrics({ counter, gaugeByGroup, gaugeByStream }: Instruments) {
  return {
    firstCounter: gaugeByStream(
      'flotilla_stream_first_event',
      'Counter of the first retained event, or of the next event if the stream is empty.',
    ),
    eventsRemoved: counter('flotilla_events_removed_total', 'Events deleted by retention since this node started.'),
    retentionHeldBytes: gaugeByGroup(
      'flotilla_retention_held_bytes',
      "Leader only: size of the events that keepUnfinished keeps for a consumer group's oldest unfinished job.",
    ),
    retentionMaxBytes: gaugeByStream('flotilla_retention_max_bytes', "The stream's max-bytes, if it has one."),
  };
}

function storageMetrics({ counter, gauge, gaugeByStream, histogram, state }: Instruments) {
  return {
    persistSeconds: histogram(
      'flotilla_persist_duration_seconds',
      'Time to write a set of records, including fsync.',
      PERSIST_SECONDS,
    ),
    persistRecords: histogram('flotilla_persist_records', 'Log records that one fsync made durable.', PERSIST_RECORDS),
    cacheBytes: gauge('flotilla_cache_bytes', 'Size of the recent log records cached in memory.'),
    directoryCopied: gauge(
      'flotilla_directory_copied',
      '1 while the node holds back webhooks or uploads, because its data directory was copied or moved.',
    ),
    diskHangSeconds: gauge('flotilla_disk_hang_seconds', 'How long the disk has been hanging, or 0 if it responds.'),
    diskFreeBytes: gauge('flotilla_disk_free_bytes', 'Free space for the data directory, minus pending writes.'),
    diskMinFreeBytes: gauge('flotilla_disk_min_free_bytes', 'Free space below which new events are rejected.'),
    diskBallastBytes: gauge(
      'flotilla_disk_ballast_bytes',
      'Size of the ballast file, which lets the node start on a full disk.',
    ),
    diskPressure: state(
      'flotilla_disk_pressure',
      '1 for the current disk pressure state, 0 for the others.',
      'state',
      DISK_PRESSURES,
    ),
    logBytes: gauge('flotilla_log_bytes', 'Size of the log records on this node, across all streams.'),
    streamBytes: gaugeByStream('flotilla_stream_log_bytes', "Size of the stream's log records on this node."),
    logBeginIndex: gaugeByStream('flotilla_log_begin_index', 'Log index up to which this node has truncated its log.'),
    scheduledEvents: gaugeByStream('flotilla_scheduled_events', 'Scheduled events that are not yet due.'),
    recurringSchedules: gaugeByStream('flotilla_recurring_schedules', 'Recurring schedules, including paused ones.'),
    recurringStopped: gaugeByStream(
      'flotilla_recurring_schedules_stopped',
      'Recurring schedules that are overdue, delayed by a wrong clock, or paused other than on request.',
    ),
    recurringRuns: counter('flotilla_recurring_runs_total', 'Events that this node appended for recurring schedules.'),
    scrubbedBytes: counter('flotilla_scrubbed_bytes_total', 'Size of the data that was verified in the background.'),
    damageFound: counter('flotilla_damage_found_total', 'Number of times that corruption was detected in a replica.'),
    segmentsRepaired: counter(
      'flotilla_segments_repaired_total',
      'Corrupt segments and metadata files that were repaired.',
    ),
    recordsFetched: counter(
      'flotilla_repair_records_fetched_total',
      'Log records that were fetched from other members to repair segments.',
    ),
    replicaQuarantines: counter('flotilla_replica_quarantines_total', 'Corrupt replicas that this node quarantined.'),
    quarantinedReplicas: gauge('flotilla_quarantined_replicas', 'Quarantined replicas with no voting replacement yet.'),
    newBeginnings: counter(
      'flotilla_new_beginnings_total',
      'Number of times that this node quarantined its data to resync from its peers.',
    ),
  };
}

function consumerGroupGauges({ gaugeByGroup }: Instruments) {
  return {
    lag: gaugeByGroup(
      'flotilla_consumer_group_lag_events',
      "Leader only: events after the consumer group's position, plus pending replays.",
    ),
    backlog: gaugeByGroup(
      'flotilla_consumer_group_backlog_events',
      'Leader only: matching events that are not yet settled.',
    ),
    backlogAge: gaugeByGroup(
      'flotilla_consumer_group_backlog_age_seconds',
      'Leader only: age of the oldest event in the backlog.',
    ),
    stalled: gaugeByGroup(
      'flotilla_consumer_group_stalled_seconds',
      'Leader only: longest wait of an event that postponing, a rate limit or a pause does not justify.',
    ),
    uncounted: gaugeByGroup(
      'flotilla_consumer_group_backlog_uncounted_events',
      'Leader only: events that the count of the backlog has not reached yet.',
    ),
    inFlight: gaugeByGroup(
      'flotilla_consumer_group_in_flight_events',
      'Leader only: events delivered to consumers but not yet settled.',
    ),
    failing: gaugeByGroup(
      'flotilla_consumer_group_failing_events',
      'Leader only: unsettled events with at least one failed attempt.',
    ),
    declined: gaugeByGroup(
      'flotilla_consumer_group_declined_events',
      'Leader only: events that wait because no connected consumer knows them.',
    ),
    throttled: gaugeByGroup(
      'flotilla_consumer_group_throttled_events',
      'Leader only: ready events that wait for the rate limit.',
    ),
    postponed: gaugeByGroup(
      'flotilla_consumer_group_postponed_events',
      'Leader only: events that consumers have postponed.',
    ),
    heldKeys: gaugeByGroup('flotilla_consumer_group_held_keys', 'Leader only: ordering keys that parked events hold.'),
    missed: gaugeByGroup(
      'flotilla_consumer_group_missed_events',
      'Leader only: events that were passed before the filter matched them.',
    ),
    parked: gaugeByGroup(
      'flotilla_consumer_group_parked_events',
      'Leader only: parked events that have not been replayed or dropped.',
    ),
  };
}

function consumerGroupCounters({ counterByGroup }: Instruments) {
  return {
    acknowledged: counterByGroup(
      'flotilla_consumer_group_acknowledged_total',
      'Leader only: events that consumers have acknowledged.',
    ),
    redelivered: counterByGroup(
      'flotilla_consumer_group_redelivered_total',
      'Leader only: failed delivery attempts that led to a redelivery.',
    ),
    skipped: counterByGroup(
      'flotilla_consumer_group_skipped_total',
      'Leader only: events deleted by retention before the consumer group settled them.',
    ),
    parkedLost: counterByGroup(
      'flotilla_consumer_group_parked_lost_total',
      'Leader only: parked events that retention has deleted.',
    ),
  };
}

function projectionMetrics({ gaugeByProjection, stateBy }: Instruments) {
  return {
    lag: gaugeByProjection(
      'flotilla_projection_lag_events',
      "Leader only: events from the projection's first unhandled one on.",
    ),
    stalled: gaugeByProjection(
      'flotilla_projection_stalled_seconds',
      "Leader only: time that an event has waited while the projection's checkpoint did not move.",
    ),
    state: stateBy(
      'flotilla_projection_state',
      "Leader only: 1 for the projection's state, 0 for the others.",
      ['stream', 'projection'],
      PROJECTION_STATES,
    ),
  };
}

function peerMetrics({ counter, counterBy, gaugeByPeer, stateBy }: Instruments) {
  return {
    clockSkew: gaugeByPeer(
      'flotilla_clock_skew_seconds',
      "Offset of the peer's clock from this node's; positive if the peer is ahead.",
    ),
    peerLinks: stateBy(
      'flotilla_peer_link_state',
      '1 for the state of the link to the peer, 0 for the others.',
      ['peer'],
      LINK_STATES,
    ),
    messagesSent: counterBy(
      'flotilla_peer_messages_sent_total',
      'Raft messages queued for sending.',
      'type',
      MESSAGE_TYPES,
    ),
    messagesOfUnknownGroups: counter(
      'flotilla_peer_messages_of_unknown_groups_total',
      'Messages dropped because this node has no replica of their Raft group.',
    ),
    messagesReceived: counterBy(
      'flotilla_peer_messages_received_total',
      'Raft messages received.',
      'type',
      MESSAGE_TYPES,
    ),
  };
}

function backupMetrics({ gauge, gaugeByStream }: Instruments) {
  return {
    lag: gauge(
      'flotilla_backup_lag_seconds',
      'Age of the oldest event on this node that is not backed up. 0 if the cluster has no backups.',
    ),
    lastTime: gauge('flotilla_backup_last_timestamp_seconds', 'Unix time of the last upload or recorded backup, or 0.'),
    lastCounter: gaugeByStream('flotilla_backup_last_event', 'Counter of the last event that is backed up.'),
    interval: gauge('flotilla_backup_interval_seconds', 'Time between uploads, or 0 if this node has no backup URL.'),
    problems: gauge('flotilla_backup_problems', 'Current problems of the continuous backup on this node.'),
    gaps: gauge(
      'flotilla_backup_gaps',
      'Streams whose backup lacks events that retention deleted before their upload.',
    ),
  };
}

function budgetMetrics({ counterBy, gaugeBy }: Instruments) {
  return {
    budgetUsed: gaugeBy('flotilla_budget_used', 'Current use of the budget.', 'budget', BUDGET_NAMES),
    budgetLimit: gaugeBy('flotilla_budget_limit', 'Current size of the budget.', 'budget', BUDGET_NAMES),
    budgetRefusals: counterBy(
      'flotilla_budget_refusals_total',
      'Requests rejected because the budget was full.',
      'budget',
      BUDGET_NAMES,
    ),
  };
}

function processMetrics({ counter, gauge }: Instruments) {
  return {
    unansweredNames: gauge(
      'flotilla_unanswered_names',
      'Host names whose lookup has taken over two seconds, and is still running or failed within the last minute.',
    ),
    eventLoopDelayP50: gauge(
      'flotilla_event_loop_delay_p50_seconds',
      'Median event loop delay over at least the last 10 s.',
    ),
    eventLoopDelayP99: gauge(
      'flotilla_event_loop_delay_p99_seconds',
      '99th percentile of event loop delay over at least the last 10 s.',
    ),
    eventLoopDelayMax: gauge(
      'flotilla_event_loop_delay_max_seconds',
      'Maximum event loop delay over at least the last 10 s. Sampled every 100 ms, or 500 ms when idle.',
    ),
    eventLoopStallMax: gauge(
      'flotilla_event_loop_stall_max_seconds',
      'Longest sampled event loop stall since startup, excluding time spent waiting for a CPU.',
    ),
    logLinesDropped: counter('flotilla_log_lines_dropped_total', 'Log lines lost because they could not be written.'),
  };
}

/**
 * Adds the `process_*` and `nodejs_*` metrics for CPU, memory, descriptors and garbage collection. It omits gauges
 * named `_total`, which promtool rejects, and prom-client's event loop metrics, which ours replace. Their sampler
 * cannot be disabled, so it is slowed down to avoid waking an idle node 100 times a second.
 */
function addDefaultMetrics(registry: Registry): void {
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: 10_000 });
  for (const { name, type } of registry.getMetricsAsArray()) {
    const misnamed = name.endsWith('_total') && String(type) !== 'counter';
    if (misnamed || name.startsWith('nodejs_eventloop_lag')) registry.removeSingleMetric(name);
  }
}

const THREAD_TASKS = ['scan', 'decode'] as const;

function threadMetrics({ counter, counterBy, gauge }: Instruments) {
  return {
    running: gauge('flotilla_threads', 'Worker threads that are running.'),
    limit: gauge('flotilla_threads_limit', 'Maximum number of worker threads.'),
    pending: gauge('flotilla_thread_pending_tasks', 'Tasks that are running on a worker thread or waiting for one.'),
    tasks: counterBy('flotilla_thread_tasks_total', 'Tasks completed by worker threads.', 'task', THREAD_TASKS),
    fallbacks: counterBy(
      'flotilla_thread_fallbacks_total',
      'Tasks left to the main thread because the workers were not started, were busy or had failed.',
      'task',
      THREAD_TASKS,
    ),
    failures: counter('flotilla_thread_failures_total', 'Times that a worker thread crashed or failed to start.'),
  };
}
