import { LIMITS } from '../../base/index.ts';
import type { Event } from '../read/event.ts';

/**
 * Paces the retries of an instance, and halves a failing batch until only the failing event is left. The first retry
 * repeats the whole batch, because most failures are transient.
 */
export class Retries {
  private delayMs: number = LIMITS.projectionRetryMs;
  private generation = 0;
  /** Up to the event with the counter `through`, batches have at most `size` events. */
  private suspect: { readonly through: number; readonly size: number } | undefined;

  /** Called at the start of each epoch. */
  begin(generation: number): void {
    if (generation !== this.generation) this.succeeded(Number.POSITIVE_INFINITY);
    this.generation = generation;
  }

  limit(batchSize: number): number {
    return this.suspect?.size ?? batchSize;
  }

  /** Records that all events up to a counter have been handled, by any instance. */
  passed(counter: number): void {
    if (this.suspect !== undefined && counter >= this.suspect.through) this.suspect = undefined;
  }

  succeeded(counter: number): void {
    this.delayMs = LIMITS.projectionRetryMs;
    this.passed(counter);
  }

  /**
   * Records the events that the handler received in a failed attempt, if any. Returns the delay before the next
   * attempt.
   */
  failed(events: readonly Event[]): number {
    const last = events.at(-1);
    if (last !== undefined) {
      const size = this.suspect === undefined ? events.length : Math.ceil(events.length / 2);
      this.suspect = { through: last.counter, size };
    }
    // Isolating the failing event takes only a few attempts, so there is no need to back off.
    if (events.length > 1) return LIMITS.projectionRetryMs;
    const { delayMs } = this;
    this.delayMs = Math.min(2 * delayMs, LIMITS.projectionRetryMsMax);
    return delayMs;
  }
}
