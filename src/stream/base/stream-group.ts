import { createHash } from 'node:crypto';
import { FlotillaError, groupId, type LogIndex, logIndex } from '../../base/index.ts';
import { type EventId, formatEventId } from '../../event/index.ts';
import type { RaftGroup } from '../../raft-group/index.ts';
import type { LogBegin, StreamCommand, StreamMachine } from '../../state-machines/stream/index.ts';

/** The Raft group of the stream `default`. Group 0 is reserved for the cluster state. */
export const DEFAULT_GROUP = groupId(1);

/** A Raft group on which a stream runs. */
export type StreamGroup = RaftGroup<StreamCommand, StreamMachine>;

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
