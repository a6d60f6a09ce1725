import type { FlotillaError, LogIndex } from '../../base/index.ts';
import type { CounterRange } from '../../state-machines/stream/index.ts';
import type { Erasure } from '../base/erasure.ts';
import type { IndexObserver } from '../event-index/index.ts';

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
  recurringRan?(events: number): void;
  recurringPaused?(name: string, reason: string): void;
}

/** A pending scheduled event at which retention has stopped. */
export interface RetentionHold {
  readonly counter: number;
  readonly dueMs: number;
  /** The number of events that retention would otherwise have removed. */
  readonly events: number;
}
