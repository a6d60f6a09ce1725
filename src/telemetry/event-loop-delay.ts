import { createHistogram } from 'node:perf_hooks';

/** The minimum measurement window, so that several scrapers in quick succession see the same stall. */
const WINDOW_MS = 10_000;

/** The sampling interval. Shorter stalls may be missed. */
const SAMPLE_MS = 100;

/** Each sample wakes the process, so sampling slows down while the process uses less than this share of a CPU. */
const IDLE_SHARE = 0.05;
const IDLE_SAMPLE_MS = 500;

/** Measures event loop delay. A node whose heartbeats are late loses its leadership. */
export class EventLoopMonitor {
  private readonly histogram = createHistogram();
  private timer: NodeJS.Timeout;
  private windowStartMs = performance.now();
  private longestStallMs = 0;
  private sampledMs = performance.now();
  private processorMs = processorMs();

  constructor() {
    this.timer = this.sampleAfter(SAMPLE_MS);
  }

  /** Returns the delays in the current window, and the longest stall since the process started. */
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

  private sampleAfter(pauseMs: number): NodeJS.Timeout {
    return setTimeout(() => this.sample(pauseMs), pauseMs).unref();
  }

  /**
   * Takes a sample. A stall is capped at the CPU time that the process used, so time spent waiting for a CPU does not
   * count.
   */
  private sample(pauseMs: number): void {
    const nowMs = performance.now();
    const lateMs = nowMs - this.sampledMs - pauseMs;
    // The histogram is in microseconds and does not accept 0.
    this.histogram.record(Math.max(1, Math.round(lateMs * 1000)));
    const workedMs = processorMs() - this.processorMs;
    this.longestStallMs = Math.max(this.longestStallMs, Math.min(lateMs, workedMs));
    this.sampledMs = nowMs;
    this.processorMs += workedMs;
    this.timer = this.sampleAfter(workedMs < IDLE_SHARE * pauseMs ? IDLE_SAMPLE_MS : SAMPLE_MS);
  }
}

function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}
