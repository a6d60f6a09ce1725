import type { Clock } from '../ports.js';

/** Node.js fires a timer with a longer delay immediately. */
const LONGEST_DELAY_MS = 2 ** 31 - 1;

/** The host's real clocks and timers. */
export const systemClock: Clock = {
  nowMs: () => performance.now(),
  utcMs: () => Date.now(),
  after(delayMs, run) {
    const timeout = setTimeout(run, Math.min(delayMs, LONGEST_DELAY_MS));
    return { cancel: () => clearTimeout(timeout) };
  },
  soon: (run) => setImmediate(run),
};
