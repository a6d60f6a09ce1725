import type { Clock } from '../ports.js';

/** Node takes a longer time for none at all. */
const LONGEST_DELAY_MS = 2 ** 31 - 1;

/** The clocks of the host. */
export const systemClock: Clock = {
  nowMs: () => performance.now(),
  utcMs: () => Date.now(),
  after(delayMs, run) {
    const timeout = setTimeout(run, Math.min(delayMs, LONGEST_DELAY_MS));
    return { cancel: () => clearTimeout(timeout) };
  },
  soon: (run) => setImmediate(run),
};
