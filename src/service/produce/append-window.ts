import { FlotillaError, LIMITS } from '../../base/index.ts';

/** The fixed cost of handling a batch, expressed in bytes. */
const BATCH_OVERHEAD_BYTES = 2048;

/**
 * Limits the appends in progress on a node, over all streams, to what it can commit within `LIMITS.appendDelayMs`.
 * Without it, a backlog grows until clients time out on proposed batches, whose outcome they then cannot know.
 */
export class AppendWindow {
  used = 0;
  limit: number = LIMITS.appendWindowBytes;
  private readonly bytesByStream = new Map<unknown, number>();
  private readonly onRefused: () => void;
  private readonly nowMs: () => number;

  constructor(onRefused: () => void, nowMs = (): number => performance.now()) {
    this.onRefused = onRefused;
    this.nowMs = nowMs;
  }

  /** Throws TOO_MANY_REQUESTS if a batch for this stream must not be proposed now. */
  requireRoom(stream: unknown): void {
    // Allow extra room for a stream below its fair share, so that busy streams cannot starve it.
    const isBelowShare = (this.bytesByStream.get(stream) ?? 0) < this.limit / (2 * this.bytesByStream.size);
    const limit = isBelowShare ? Math.min(4 * this.limit, 2 * LIMITS.appendWindowBytes) : this.limit;
    if (this.used < limit) return;
    this.onRefused();
    throw new FlotillaError(
      'TOO_MANY_REQUESTS',
      `this node is overloaded and has reached its append_bytes limit of ${this.limit}; nothing was proposed: ` +
        'slow down and try again',
      { reason: 'APPEND_OVERLOAD', retryAfterMs: Math.ceil((LIMITS.appendDelayMs / 4) * (1 + 2 * Math.random())) },
    );
  }

  /** Counts a batch against the window until it completes, and adjusts the limit based on its latency. */
  track<Result>(stream: unknown, bodyBytes: number, proposal: Promise<Result>): Promise<Result> {
    const bytes = bodyBytes + BATCH_OVERHEAD_BYTES;
    this.count(stream, bytes);
    const backlogBytes = this.used;
    const startMs = this.nowMs();
    const release = (): void => this.count(stream, -bytes);
    proposal.then(() => {
      this.adjust(bytes, backlogBytes, this.nowMs() - startMs);
      release();
    }, release);
    return proposal;
  }

  private adjust(bytes: number, backlogBytes: number, tookMs: number): void {
    const { appendDelayMs, appendWindowBytes, appendWindowBytesMin } = LIMITS;
    // By Little's law, the node commits `backlogBytes` in `tookMs`.
    const wanted =
      tookMs > appendDelayMs ? Math.min(this.limit, (backlogBytes * appendDelayMs) / tookMs) : this.limit + bytes / 4;
    this.limit = Math.floor(Math.max(appendWindowBytesMin, Math.min(appendWindowBytes, wanted)));
  }

  private count(stream: unknown, bytes: number): void {
    const ofStream = (this.bytesByStream.get(stream) ?? 0) + bytes;
    if (ofStream === 0) this.bytesByStream.delete(stream);
    else this.bytesByStream.set(stream, ofStream);
    this.used += bytes;
  }
}
