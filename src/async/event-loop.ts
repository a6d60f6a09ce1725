/** A source of time and callbacks. Code that runs in the simulator must pass its own clock instead of the default. */
export interface EventLoop {
  /** Monotonic time in milliseconds. */
  nowMs(): number;
  /** `keepAlive` sets whether the process waits for the timer. A simulated or weeks-long timer lacks it. */
  after(delayMs: number, run: () => void): { cancel(): void; keepAlive?(isKept: boolean): void };
  /** Runs `run` after the I/O that has already arrived is processed. */
  soon(run: () => void): void;
}

/** Node.js fires a timer with a longer delay immediately. */
const LONGEST_DELAY_MS = 2 ** 31 - 1;

export const systemLoop: EventLoop = {
  nowMs: () => performance.now(),
  after(delayMs, run) {
    if (delayMs > LONGEST_DELAY_MS) return afterLongDelay(delayMs, run);
    const timeout = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timeout), keepAlive: (isKept) => (isKept ? timeout.ref() : timeout.unref()) };
  },
  soon: (run) => setImmediate(run),
};

function afterLongDelay(delayMs: number, run: () => void): ReturnType<EventLoop['after']> {
  let timer = systemLoop.after(LONGEST_DELAY_MS, () => {
    timer = systemLoop.after(delayMs - LONGEST_DELAY_MS, run);
  });
  return { cancel: () => timer.cancel() };
}
