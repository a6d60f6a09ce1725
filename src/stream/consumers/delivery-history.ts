import { LIMITS } from '../../base/index.js';
import type { FailedEvent } from '../../machine/stream/index.js';
import type { Clock } from '../../raft-group/index.js';
import type { ConsumerState } from './consumer.js';

/** Each repeated loss of an event divides its batch limit by this factor. */
const NARROWING = 16;

/** The outcomes of an event's earlier deliveries. */
export class DeliveryHistory {
  /** Failures of the event itself. Only these count toward `maxDeliveries`. */
  failures = 0;
  /** Attempts that started and were lost, possibly because of another event. */
  interruptions = 0;
  /** Set if the event was lost with its consumer: the most events that its next consumer may hold at once. */
  batchLimit: number | undefined = undefined;
  lastError: string | undefined = undefined;
  /** The consumer on which the event timed out. The handler may still be running there, so others are preferred. */
  lastMember: ConsumerState | undefined = undefined;
  /** The end of the backoff, on the monotonic clock. */
  retryAtMs = Number.NEGATIVE_INFINITY;
  /** The consumers that do not know the event. */
  declinedBy: readonly ConsumerState[] | undefined = undefined;

  static from([, failures, retryMs, pauseOrLimit]: FailedEvent, clock: Clock): DeliveryHistory {
    const history = new DeliveryHistory();
    history.failures = failures;
    if (retryMs === 0 && pauseOrLimit > 0) history.batchLimit = pauseOrLimit;
    // The clock of the leader that set the retry time may have been ahead.
    else history.retryAtMs = clock.nowMs() + Math.min(retryMs - clock.utcMs(), pauseOrLimit);
    return history;
  }

  get isIsolated(): boolean {
    return this.batchLimit !== undefined && this.batchLimit < LIMITS.groupMemberEvents;
  }

  /** The event was one of `suspects` that were lost together. A first loss is usually just a restart. */
  suspect(suspects: number): void {
    this.batchLimit = this.batchLimit === undefined ? LIMITS.groupMemberEvents : Math.ceil(suspects / NARROWING);
  }

  toFailedEvent(key: number, utcMs: number, pauseMs: number): FailedEvent {
    const { failures, batchLimit } = this;
    return batchLimit === undefined ? [key, failures, utcMs + pauseMs, pauseMs] : [key, failures, 0, batchLimit];
  }

  get parkingReason(): string {
    const { failures, lastError } = this;
    const attempts = failures === 1 ? '1 attempt' : `${failures} attempts`;
    return `not acknowledged in ${attempts}${lastError === undefined ? '' : `; last error: ${lastError}`}`;
  }
}
