/** A `build` indexes the records after the last run. A `repair` replaces corrupt files. */
export type BuildKind = 'build' | 'repair';

/** A rate that was measured over less time than this would mostly reflect the start of the build. */
const MEASURED_MS_MIN = 500;

/** Measures one build or repair. */
export class BuildProgress {
  readonly startedMs: number;
  reportedMs = Number.NEGATIVE_INFINITY;
  indexedEvents = 0;
  remainingEvents = 0;
  private readonly kind: BuildKind;

  constructor(kind: BuildKind, nowMs: number) {
    this.kind = kind;
    this.startedMs = nowMs;
  }

  /** New writes add to the remainder of a `build`, so its indexed events must be counted separately. */
  update(remainingEvents: number): void {
    if (this.kind === 'repair') this.indexedEvents += Math.max(0, this.remainingEvents - remainingEvents);
    this.remainingEvents = remainingEvents;
  }

  /** Estimates how long a share of the remaining events takes. Undefined until a rate is known. */
  leftMs(nowMs: number, share = 1): number | undefined {
    const elapsedMs = nowMs - this.startedMs;
    if (elapsedMs < MEASURED_MS_MIN || this.indexedEvents === 0) return undefined;
    return (share * this.remainingEvents * elapsedMs) / this.indexedEvents;
  }

  /** For example, `40% done, 1200000 events and about 3 min left`. */
  describe(nowMs: number, failure: string | undefined): string {
    const { indexedEvents, remainingEvents } = this;
    const percent = Math.floor((100 * indexedEvents) / Math.max(1, indexedEvents + remainingEvents));
    const done = `${percent}% done, ${remainingEvents} events`;
    if (failure !== undefined) return `${done} left, paused: ${failure}`;
    // The count stays at 1 during the last merge, whose duration the rate of indexing does not predict.
    if (remainingEvents === 1 && this.kind === 'repair') return '99% done, writing the final files';
    const leftMs = this.leftMs(nowMs);
    if (leftMs === undefined) return `${done} left`;
    const time = leftMs > 120_000 ? `${Math.ceil(leftMs / 60_000)} min` : `${Math.ceil(leftMs / 1000)} s`;
    return `${done} and about ${time} left`;
  }
}
