import { createHash } from 'node:crypto';
import { counter, FlotillaError, groupId, type LogIndex, logIndex, type Random } from '../base/index.js';
import type { InitialSettings, LogBegin, StreamCommand, StreamMachine } from '../machine/stream/index.js';
import type { ActiveVersion, Clock, Deadlines, Group, Semaphore } from '../raft-group/index.js';
import type { GroupMemory } from './consumers/group-memory.js';
import type { IndexBudget, IndexObserver } from './event-index/index.js';
import type { StreamLog, WebhookTransport } from './ports.js';
import type { ReadTurns } from './read-turns.js';
import type { UnheardBatches } from './unheard-batches.js';

/** The group of the stream `default`. Group 0 is kept for the cluster's own state. */
export const DEFAULT_GROUP = groupId(1);

/** A Raft group on which a stream runs. */
export type StreamGroup = Group<StreamCommand, StreamMachine>;

/** What a stream tells of its work; telemetry counts it. */
export interface StreamObserver {
  /** So many events are not delivered any more: the stream begins later than before. */
  removed(events: number): void;
  /** What the settings allow could not be brought about; it is tried again. */
  retentionFailed(error: FlotillaError): void;
  readonly index?: IndexObserver;
  readonly schedule?: ScheduleObserver;
}

/** Called on the stream's leader. */
export interface ScheduleObserver {
  /** Retention removed pending events. The stream now starts at `firstCounter`. */
  removed(events: number, firstCounter: number): void;
  /** Due events cannot be released for now. */
  releaseFailed(error: FlotillaError): void;
}

/** What all streams of a node may take together. */
export interface StreamsBudget {
  /** Of the event loop: for groups, conditions and schemas, which take time by what they are held against. */
  readonly turns: ReadTurns;
  readonly index: IndexBudget;
  readonly groupMemory: GroupMemory;
  readonly webhookMemory: GroupMemory;
  /** Log reads that count backlogs. */
  readonly countingReads: Semaphore;
  readonly unheard: UnheardBatches;
}

export interface StreamOptions {
  /** It has not begun. */
  readonly group: StreamGroup;
  readonly stored: StreamLog;
  readonly clock: Clock;
  readonly activeVersion: ActiveVersion;
  readonly deadlines: Deadlines;
  readonly random: Random;
  readonly electionTimeoutMs: number;
  readonly budget: StreamsBudget;
  /** Absent: this node sends nothing for webhooks. */
  readonly webhooks?: WebhookTransport;
  /** The first leader gives them to a stream that has none yet; absent: it gets none. */
  readonly initialSettings?: InitialSettings;
  /** How often a leader looks for what is to be given up; default: `LIMITS.retentionCheckMs`. */
  readonly retentionCheckMs?: number;
  readonly streamObserver?: StreamObserver;
  readonly onFatal: (error: unknown) => void;
}

/**
 * Where reads begin. A node that has just got a snapshot holds less than the log has said as of there, until it has
 * applied what comes after.
 */
export function firstOf(group: StreamGroup): LogBegin {
  const { begin } = group.state.machine;
  const { nextCounter, index } = group.begin;
  if (nextCounter < begin.firstCounter) return begin;
  return { firstCounter: nextCounter, index: logIndex(Math.max(index, begin.index)) };
}

/** The record of the first event that is kept from a counter on; undefined only where that event is still to come. */
export async function indexKeptFrom(group: StreamGroup, firstCounter: number): Promise<LogIndex | undefined> {
  for (;;) {
    const sought = Math.max(firstCounter, firstOf(group).firstCounter);
    const index = await group.indexOfCounter(counter(sought));
    if (index !== undefined || sought >= firstOf(group).firstCounter) return index;
  }
}

/** Whether a read failed because the begin of the stream, which was at `firstCounter`, has gone on meanwhile. */
export function isOvertaken(error: unknown, group: StreamGroup, firstCounter: number): boolean {
  return (
    error instanceof FlotillaError && error.code === 'POSITION_REMOVED' && firstOf(group).firstCounter > firstCounter
  );
}

/** Searches what the stream holds now, and begins again where retention overtakes the search. */
export async function notOvertaken<Result>(group: StreamGroup, search: () => Promise<Result>): Promise<Result> {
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
 * The incarnation of a stream that every member makes for itself: it follows
 * from what they share, and is as random as that. A recovered cluster is another
 * cluster, so its streams are others, too.
 */
export function incarnationOf(clusterId: string, stream: string): string {
  return createHash('sha256').update(`${clusterId}/${stream}`).digest('hex').slice(0, 32);
}
