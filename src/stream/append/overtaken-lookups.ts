import { LIMITS } from '../../base/index.ts';
import type { Clock } from '../../raft-group/index.ts';

const CHECK_MS = 5;
const LARGE_BATCH_EVENTS = 64;

/**
 * The appends that must repeat a lookup because the log advanced too far meanwhile. Large batches wait for them, or
 * they would be overtaken again for as long as a bulk import lasts.
 */
export class OvertakenLookups {
  count = 0;
  private readonly clock: Clock;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  delays(events: number): boolean {
    return this.count > 0 && events >= LARGE_BATCH_EVENTS;
  }

  /** Delays one batch. The delay is limited, so lookups cannot block writes either. */
  async giveWay(arrivedMs: number): Promise<void> {
    const { clock } = this;
    while (this.count > 0 && clock.nowMs() - arrivedMs < LIMITS.overtakenLookupMs)
      await new Promise<void>((resolve) => clock.after(CHECK_MS, resolve));
  }
}
