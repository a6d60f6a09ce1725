/** A thread's state as reported by the operating system. */
export interface ThreadActivity {
  /** The state letter from /proc: R is runnable, S is sleeping, D is waiting for I/O, and T and t are stopped. */
  readonly state: string;
  /** The total CPU time that the thread has used. */
  readonly cpuMs: number;
}

/**
 * Measures how long a thread has been stalled, from a counter of its heartbeats.
 *
 * Time is counted in watchdog ticks instead of read from a clock, so a stopped process or a suspended machine causes
 * only one late tick. While the thread runs or waits for a CPU or a disk, only its CPU time counts. On an overloaded
 * machine, a thread is therefore considered stalled only after it has actually run that long without a heartbeat.
 */
export class StallDetector {
  private readonly tickMs: number;
  private heartbeats: number | undefined;
  private cpuMs: number | undefined;
  private stalledMs = 0;

  constructor(tickMs: number) {
    this.tickMs = tickMs;
  }

  /**
   * Call once per tick. Returns the stall duration in milliseconds. `activity` is called only if there was no
   * heartbeat, and returns undefined if the operating system does not report it.
   */
  tick(greetings: number, activity: () => ThreadActivity | undefined): number {
    if (greetings !== this.heartbeats) {
      this.heartbeats = greetings;
      this.cpuMs = undefined;
      this.stalledMs = 0;
      return 0;
    }
    const now = activity();
    this.stalledMs +=
      now === undefined || now.state === 'S'
        ? this.tickMs
        : Math.min(this.tickMs, now.cpuMs - (this.cpuMs ?? now.cpuMs));
    this.cpuMs = now?.cpuMs;
    return this.stalledMs;
  }
}
