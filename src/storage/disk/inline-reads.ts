/** A read that takes longer than this has probably waited for the device. */
const CACHED_READ_MS = 0.05;
/** Inline reads are suspended once the time that they took beyond `CACHED_READ_MS` adds up to this total. */
const BLOCKED_MS_MAX = 25;
/** Inline reads resume after this multiple of the blocked time. */
const PAUSE_RATIO = 10;

/**
 * Decides whether small reads run on the event loop. A read from the page cache takes a few microseconds, and a round
 * trip through the thread pool ten times as long. If reads wait for the device, they move to the pool.
 */
export class InlineReads {
  private blockedMs = 0;
  private pausedUntilMs = 0;

  areAllowed(nowMs: number): boolean {
    return nowMs >= this.pausedUntilMs;
  }

  record(startMs: number, endMs: number): void {
    this.blockedMs = Math.max(0, this.blockedMs + endMs - startMs - CACHED_READ_MS);
    if (this.blockedMs < BLOCKED_MS_MAX) return;
    this.pausedUntilMs = endMs + PAUSE_RATIO * this.blockedMs;
    this.blockedMs = 0;
  }
}
