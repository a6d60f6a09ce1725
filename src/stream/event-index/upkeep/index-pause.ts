import { LIMITS } from '../../../base/index.js';
import type { EventIndexOptions } from './index-options.js';

/** After this many rebuilds, the pause before the next is so long that queries scan instead of waiting. */
const REBUILDS_AWAITED = 2;
const ERASURE_PAUSE_MS = 100;
const REBUILD_PAUSE_MS_MAX = 60_000;

/** Whether indexing is suspended after an error, why, and for how long. */
export class IndexPause {
  reason = '';
  /** Why the last attempt to update the index failed. Unlike a pause, it lasts until an attempt succeeds. */
  failure: string | undefined;
  private readonly options: EventIndexOptions;
  private untilMs = Number.NEGATIVE_INFINITY;
  private rebuilds = 0;

  constructor(options: EventIndexOptions) {
    this.options = options;
  }

  get isActive(): boolean {
    return this.options.clock.nowMs() < this.untilMs;
  }

  afterFailure({ message }: Error): void {
    const { clock, observer } = this.options;
    if (clock.nowMs() > this.untilMs + LIMITS.indexIdleMs) observer?.paused(message);
    this.reason = message;
    this.failure = message;
    this.untilMs = clock.nowMs() + LIMITS.indexRetryMs;
  }

  afterCorruption(error: Error): void {
    const { clock } = this.options;
    this.reason = error.message;
    if (this.rebuilds >= REBUILDS_AWAITED) this.failure = error.message;
    // Pause longer after each rebuild, because a failing disk may corrupt every one of them.
    this.untilMs = clock.nowMs() + Math.min(REBUILD_PAUSE_MS_MAX, this.rebuilds++ * LIMITS.indexRetryMs);
  }

  /** The replica is catching up with an erasure, which needs no warning. */
  forErasure(error: Error): void {
    this.reason = error.message;
    this.untilMs = this.options.clock.nowMs() + ERASURE_PAUSE_MS;
  }
}
