import { LIMITS } from '../../../src/base/index.ts';
import { type Clock, systemClock } from '../../../src/raft-group/index.ts';
import { until } from '../until.ts';

/** A real clock, except that the scrub runs only when `round` is called. `round` resolves when it has finished. */
export function steppedScrub(): { readonly clock: Clock; readonly round: () => Promise<void> } {
  let next: (() => void) | undefined;
  const clock: Clock = {
    ...systemClock,
    after(delayMs, run) {
      if (delayMs !== LIMITS.scrubDelayMs && delayMs !== LIMITS.scrubPauseMs) return systemClock.after(delayMs, run);
      next = run;
      return { cancel: () => undefined };
    },
  };
  const round = async (): Promise<void> => {
    const run = await until('the scrub is planned', () => next);
    next = undefined;
    run();
    await until('the round has finished', () => next, { everyMs: 5 });
  };
  return { clock, round };
}
