/** A rate that was measured over less time than this would mostly reflect the start of the build. */
const MEASURED_MS_MIN = 500;

/** Measures one build of an index. */
export class BuildProgress {
  readonly startedMs: number;
  private indexedEvents = 0;

  constructor(nowMs: number) {
    this.startedMs = nowMs;
  }

  add(events: number): void {
    this.indexedEvents += events;
  }

  /** Estimates how long it takes to index more events. Undefined until a rate is known. */
  durationMs(events: number, nowMs: number): number | undefined {
    const elapsedMs = nowMs - this.startedMs;
    return elapsedMs < MEASURED_MS_MIN || this.indexedEvents === 0
      ? undefined
      : (events * elapsedMs) / this.indexedEvents;
  }

  /** For example, `40% done, 1200000 events and about 3 min left`. */
  describe(remainingEvents: number, nowMs: number, stall: string | undefined): string {
    const percent = Math.floor((100 * this.indexedEvents) / Math.max(1, this.indexedEvents + remainingEvents));
    const done = `${percent}% done, ${remainingEvents} events`;
    if (stall !== undefined) return `${done} left, paused: ${stall}`;
    const leftMs = this.durationMs(remainingEvents, nowMs);
    if (leftMs === undefined) return `${done} left`;
    const time = leftMs > 120_000 ? `${Math.ceil(leftMs / 60_000)} min` : `${Math.ceil(leftMs / 1000)} s`;
    return `${done} and about ${time} left`;
  }
}
