import { createHash } from 'node:crypto';
import type { Semaphore, TimeSlicer } from '../../async/index.js';
import { FlotillaError, groupId, type LogIndex, logIndex, type Random } from '../../base/index.js';
import { type EventId, formatEventId } from '../../event/index.js';
import type {
  CounterRange,
  InitialSettings,
  LogBegin,
  StreamCommand,
  StreamMachine,
} from '../../machine/stream/index.js';
import type { ActiveVersion } from '../../operations/index.js';
import type { Clock, Deadlines, RaftGroup } from '../../raft-group/index.js';
import type { GroupMemory } from '../consumers/group-memory.js';
import type { ListenerBuffer } from '../context/listener-buffer.js';
import type { MatchMemory } from '../context/match-memory.js';
import type { IndexBudget, IndexObserver } from '../event-index/index.js';
import type { Erasure } from './erasure.js';
import type { StreamLog, WebhookTransport } from './ports.js';

/** The Raft group of the stream `default`. Group 0 is reserved for the cluster state. */
export const DEFAULT_GROUP = groupId(1);

/** A Raft group on which a stream runs. */
export type StreamGroup = RaftGroup<StreamCommand, StreamMachine>;

/** Receives notifications from a stream, for telemetry. */
export interface StreamObserver {
  /** Called with the number of events that retention has removed. */
  removed(events: number): void;
  /** Called when retention could not be applied. It will be retried. */
  retentionFailed(error: FlotillaError): void;
  readonly index?: IndexObserver;
  readonly schedule?: ScheduleObserver;
  readonly erasure?: ErasureObserver;
}

export interface ErasureObserver {
  /** Called on the leader when an erasure is complete. */
  erased(erasure: Erasure): void;
  /** Called when this replica has purged all erasures up to a record. */
  purged(through: LogIndex): void;
  /** Called when a purge has failed for a new reason. It will be retried. */
  purgeDelayed(error: FlotillaError): void;
  /** Called when a purge has deleted a quarantined or replaced copy of the replica. */
  copyDeleted(path: string): void;
  /** Called when this replica has blanks in place of events that no erasure lists. */
  eventsLost(counters: readonly CounterRange[]): void;
}

/** Called on the stream's leader. */
export interface ScheduleObserver {
  /** Called when a pending event starts to hold back retention. */
  holdsRetention(hold: RetentionHold): void;
  /** Called when due events temporarily cannot be released. */
  releaseFailed(error: FlotillaError): void;
  /** @internal */
  recurringRan?(events: number): void;
  /** @internal */
  recurringPaused?(name: string, reason: string): void;
}

/** This node's copy of the accounts. An account's permissions never change, so it has them as long as it exists. */
export interface KnownAccounts {
  has(accountRef: string): boolean;
  catchUp(): Promise<unknown>;
}

/** The resources that all streams of a node share. */
export interface StreamsBudget {
  /** Event loop time for consumer groups, conditions and schemas, whose cost depends on the data. */
  readonly slices: TimeSlicer;
  readonly index: IndexBudget;
  readonly groupMemory: GroupMemory;
  readonly webhookMemory: GroupMemory;
  /** Limits concurrent log reads for backlog counts. */
  readonly countingReads: Semaphore;
  /**
   * Lets only one segment be purged at a time, which limits the node's purge rate and the disk space for rewritten
   * segments.
   */
  readonly purges: Semaphore;
  readonly listenerBuffer: ListenerBuffer;
  /** @internal */
  readonly matches: MatchMemory;
}

export interface StreamOptions {
  /** The stream's Raft group, which must not have been started yet. */
  readonly group: StreamGroup;
  readonly stored: StreamLog;
  readonly clock: Clock;
  readonly activeVersion: ActiveVersion;
  readonly deadlines: Deadlines;
  readonly random: Random;
  readonly electionTimeoutMs: number;
  readonly budget: StreamsBudget;
  /** If absent, this node does not deliver webhooks. */
  readonly webhooks?: WebhookTransport;
  /** Settings that the leader applies if the stream has none yet. */
  readonly initialSettings?: InitialSettings;
  /** How often the leader checks retention. Default: `LIMITS.retentionCheckMs`. */
  readonly retentionCheckMs?: number;
  /** @internal How long a purge waits for further erasures. Default and minimum: `LIMITS.purgeDelayMs`. */
  readonly purgeDelayMs?: number;
  /** @internal Set if retention waits for a continuous backup. */
  readonly backupHold?: () => BackupHold;
  /** @internal */
  readonly accounts?: KnownAccounts;
  readonly streamObserver?: StreamObserver;
  readonly onFatal: (error: unknown) => void;
}

/**
 * Returns the first readable position. Right after a snapshot is installed, the local log can start later than the
 * replicated state specifies, until the following records are applied. The counter may be the start of a gap.
 */
export function firstOf(group: StreamGroup): LogBegin {
  const { begin, ancestry } = group.state.machine;
  const { nextCounter, index } = group.begin;
  if (nextCounter < begin.firstCounter) return begin;
  return { firstCounter: ancestry.lowestStart(nextCounter), index: logIndex(Math.max(index, begin.index)) };
}

/** Finds the record of the event with this counter or, if the counter is in a gap, of the event after the gap. */
export function indexFrom(group: StreamGroup, first: number): Promise<LogIndex | undefined> {
  return group.indexOfCounter(group.state.machine.ancestry.firstFrom(first));
}

/**
 * Finds the record of the first retained event at or after a counter. Returns undefined only if that event has not been
 * appended yet.
 */
export async function indexKeptFrom(group: StreamGroup, firstCounter: number): Promise<LogIndex | undefined> {
  for (;;) {
    const sought = Math.max(firstCounter, firstOf(group).firstCounter);
    const index = await indexFrom(group, sought);
    if (index !== undefined || sought >= firstOf(group).firstCounter) return index;
  }
}

/** Returns POSITION_MISMATCH if an id belongs to an event that a restore or a recovery did not keep. */
export function lostEventError(group: StreamGroup, id: EventId, field: string): FlotillaError | undefined {
  const { ancestry } = group.state.machine;
  if (!ancestry.isInGap(id.counter)) return undefined;
  return new FlotillaError(
    'POSITION_MISMATCH',
    `${field}: the stream was restored or recovered without event ${formatEventId(id)}; it kept the events up to ` +
      `counter ${ancestry.lastThrough(id.counter)}, so continue from one of those or from the start`,
  );
}

/** Whether a read failed because retention has since moved the start of the stream past `firstCounter`. */
export function isOvertaken(error: unknown, group: StreamGroup, firstCounter: number): boolean {
  return (
    error instanceof FlotillaError && error.code === 'POSITION_REMOVED' && firstOf(group).firstCounter > firstCounter
  );
}

/** Runs a search, and restarts it if retention removes the records that it is reading. */
export async function retryIfOvertaken<Result>(group: StreamGroup, search: () => Promise<Result>): Promise<Result> {
  for (;;) {
    const { firstCounter } = firstOf(group);
    try {
      return await search();
    } catch (error) {
      if (!isOvertaken(error, group, firstCounter)) throw error;
    }
  }
}

/**
 * Derives a stream's incarnation from the cluster id, so that every cluster member computes the same value
 * independently. A recovered cluster has a new id, so its streams get new incarnations too.
 */
export function incarnationOf(clusterId: string, stream: string): string {
  return createHash('sha256').update(`${clusterId}/${stream}`).digest('hex').slice(0, 32);
}

/** The end of a stream's backup. Retention keeps the newest `maxBytes` of the events after it. */
export interface BackupHold {
  readonly index: number;
  readonly lastCounter: number;
  readonly maxBytes: number;
}

/** A pending scheduled event at which retention has stopped. */
export interface RetentionHold {
  readonly counter: number;
  readonly dueMs: number;
  /** The number of events that retention would otherwise have removed. */
  readonly events: number;
}
