import { type EventId, formatEventId } from '../../event/index.js';
import type { OpenEvent } from './open-event.js';

/**
 * A `retrying` job has failed, and waits for its backoff or for a consumer. A job is `declined` if no connected
 * consumer recognizes it.
 */
export type JobState = 'running' | 'retrying' | 'declined';

/** An event that a consumer group has delivered and not yet settled. */
export interface Job {
  readonly id: string;
  readonly namespace: string;
  readonly type: string;
  readonly state: JobState;
  /** The number of the running attempt, or of the next one. */
  readonly attempt: number;
  /**
   * The error of the last attempt. Errors are not replicated, because they can contain personal data, so after a
   * failover or an erasure there is none until the next attempt.
   */
  readonly lastError: string;
  /** The end of the backoff in Unix milliseconds, or 0. */
  readonly nextTryMs: number;
  /** The name or address of the consumer that holds the event. */
  readonly consumer: string;
}

/** Returns a predicate that selects jobs by event id. If `ids` is undefined, it selects all jobs. */
export function selecting(ids: readonly EventId[] | undefined): (open: OpenEvent) => boolean {
  if (ids === undefined) return () => true;
  const wanted = new Set(ids.map(formatEventId));
  return (open) => wanted.has(formatEventId(open.event.id));
}

export function jobOf(open: OpenEvent, state: JobState, nextTryMs = 0): Job {
  const { id, namespace, type = '' } = open.event;
  const { attempt, history, lease } = open;
  const consumer = lease === undefined ? '' : lease.member.port.name || lease.member.port.address;
  const lastError = history?.lastError ?? '';
  return { id: formatEventId(id), namespace, type, state, attempt, lastError, nextTryMs, consumer };
}

/** Orders jobs so that those that need attention come first, and otherwise in stream order. */
export function byUrgency(one: OpenEvent, other: OpenEvent): number {
  const isHealthy = ({ history, lease }: OpenEvent): number => Number(lease !== undefined && !history?.failures);
  return isHealthy(one) - isHealthy(other) || one.counter - other.counter;
}
