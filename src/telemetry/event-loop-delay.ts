import { createHistogram } from 'node:perf_hooks';

/**
 * The figures cover at least this long a time: several scrapers that come shortly after each other see the same stall.
 */
const WINDOW_MS = 10_000;

/** How often the loop is looked at: what held it up for less may not be seen. */
const LOOK_MS = 100;

/** Each look wakes the process: one that takes less than this share of a processor is looked at less often. */
const IDLE_SHARE = 0.05;
const IDLE_LOOK_MS = 500;

/** How late the event loop runs its timers: a node that is late with its heartbeats loses its leadership. */
export class EventLoopMonitor {
  private readonly histogram = createHistogram();
  private timer: NodeJS.Timeout;
  private windowStartMs = performance.now();
  private longestStallMs = 0;
  private lookedMs = performance.now();
  private processorMs = processorMs();

  constructor() {
    this.timer = this.lookAfter(LOOK_MS);
  }

  /** Of the delays in the latest window, and the longest stall since the process started. */
  read(): Readonly<Record<'p50Seconds' | 'p99Seconds' | 'maxSeconds' | 'stallMaxSeconds', number>> {
    const { histogram } = this;
    const delay = {
      p50Seconds: histogram.percentile(50) / 1e6,
      p99Seconds: histogram.percentile(99) / 1e6,
      maxSeconds: histogram.max / 1e6,
      stallMaxSeconds: this.longestStallMs / 1000,
    };
    if (performance.now() - this.windowStartMs >= WINDOW_MS) {
      this.windowStartMs = performance.now();
      histogram.reset();
    }
    return delay;
  }

  close(): void {
    clearTimeout(this.timer);
  }

  private lookAfter(pauseMs: number): NodeJS.Timeout {
    return setTimeout(() => this.look(pauseMs), pauseMs).unref();
  }

  /**
   * A stall is a time for which the event loop stood still for work of this process. A loop that is late because the
   * machine gave the process no processor does not count: of each delay counts what the process was at work for
   * meanwhile.
   */
  private look(pauseMs: number): void {
    const nowMs = performance.now();
    const lateMs = nowMs - this.lookedMs - pauseMs;
    // In microseconds; a histogram takes no zero.
    this.histogram.record(Math.max(1, Math.round(lateMs * 1000)));
    const workedMs = processorMs() - this.processorMs;
    this.longestStallMs = Math.max(this.longestStallMs, Math.min(lateMs, workedMs));
    this.lookedMs = nowMs;
    this.processorMs += workedMs;
    this.timer = this.lookAfter(workedMs < IDLE_SHARE * pauseMs ? IDLE_LOOK_MS : LOOK_MS);
  }
}

function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}
