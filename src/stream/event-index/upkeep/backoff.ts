import { LIMITS } from '../../../base/index.ts';
import type { EventIndexOptions } from './index-options.ts';

/** A failing disk may corrupt every replacement, so repeated corruptions lead to ever longer pauses. */
const CORRUPTIONS = {
  /** The first `prompt` cause no pause. After `awaited`, the pauses are so long that queries scan instead. */
  indexing: { prompt: 1, awaited: 2, forgottenMs: Number.POSITIVE_INFINITY },
  rebuilding: { prompt: 8, awaited: 8, forgottenMs: 120_000 },
};
const PAUSE_MS_MAX = 60_000;

/** Suspends one kind of work after an error: the indexing of new records, or the rebuilding of stored files. */
export class Backoff {
  /** Why the work was last suspended. */
  reason = '';
  /** Why the last attempt failed. Unlike a pause, it lasts until an attempt succeeds. */
  failure: string | undefined;
  private readonly work: keyof typeof CORRUPTIONS;
  private readonly options: EventIndexOptions;
  private untilMs = Number.NEGATIVE_INFINITY;
  private corruptions = 0;
  private corruptedMs = 0;

  constructor(work: keyof typeof CORRUPTIONS, options: EventIndexOptions) {
    this.work = work;
    this.options = options;
  }

  get isActive(): boolean {
    return this.untilMs !== Number.NEGATIVE_INFINITY && this.options.clock.nowMs() < this.untilMs;
  }

  /** An infinite pause is final. */
  pause(reason: string, durationMs: number): void {
    if (this.untilMs === Number.POSITIVE_INFINITY) return;
    this.reason = reason;
    this.untilMs = this.options.clock.nowMs() + durationMs;
  }

  afterFailure({ message }: Error): void {
    const { clock, observer } = this.options;
    if (clock.nowMs() > this.untilMs + LIMITS.indexIdleMs) observer?.paused(message);
    this.failure = message;
    this.pause(message, LIMITS.indexRetryMs);
  }

  /** `isRepeated` is false if the fault only adds to a running repair. */
  afterCorruption({ message }: Error, isRepeated = true): void {
    const { prompt, awaited, forgottenMs } = CORRUPTIONS[this.work];
    const nowMs = this.options.clock.nowMs();
    this.corruptions = nowMs - this.corruptedMs > forgottenMs ? 1 : this.corruptions + Number(isRepeated);
    this.corruptedMs = nowMs;
    this.failure = this.corruptions > awaited ? message : undefined;
    this.pause(message, Math.min(PAUSE_MS_MAX, (this.corruptions - prompt) * LIMITS.indexRetryMs));
  }
}
