import { type FlotillaError, LIMITS } from '../../base/index.ts';

/** The half-life of the peak latency estimate. */
const HALF_LIFE_MS = 30_000;
const SAFETY_FACTOR = 8;

/** A producer's congestion control. Tracks how many batches may be in flight and the expected response latency. */
export class CongestionWindow {
  private readonly widest: number;
  private readonly timeoutMs: number;
  private batches: number;
  private isCongested = false;
  private acknowledgedMs = 0;
  private peak = { tookMs: 0, atMs: 0 };

  constructor(widest: number, timeoutMs: number) {
    this.widest = widest;
    this.timeoutMs = timeoutMs;
    this.batches = widest;
  }

  /**
   * The number of batches that may be in flight. It is 1 while responses are stalled, because sending more would only
   * add batches with an uncertain outcome.
   */
  window(firstSentMs: number | undefined, nowMs: number): number {
    const waitedMs = nowMs - Math.max(firstSentMs ?? nowMs, this.acknowledgedMs);
    return waitedMs > LIMITS.appendDelayMs / 2 ? 1 : Math.floor(this.batches);
  }

  /** How long to wait before trying another node. Longer under congestion, when failing over would only add load. */
  overdueMs(usualMs: number, nowMs: number): number {
    if (!this.isCongested) return usualMs;
    return Math.max(usualMs, Math.min(Math.ceil(this.marginMs(nowMs) / 2), LIMITS.clientOverdueMsMax));
  }

  /** The minimum time that a call must have left for another attempt to be sent. */
  get answerMs(): number {
    return Math.min(LIMITS.clientAnswerMs, this.timeoutMs / 4);
  }

  /** A queued call with less time left is not sent, because it would probably time out with an unknown outcome. */
  marginMs(nowMs: number): number {
    return Math.min(SAFETY_FACTOR * this.peakMs(nowMs), this.timeoutMs / 2);
  }

  acknowledged(sentMs: number, nowMs: number): void {
    const tookMs = nowMs - sentMs;
    this.acknowledgedMs = nowMs;
    this.record(tookMs, nowMs);
    if (tookMs > Math.min(LIMITS.appendDelayMs, this.timeoutMs / 8)) this.narrowTo(0.75 * this.batches);
    else if (this.isCongested) this.batches = Math.min(this.widest, this.batches + this.widest / 16 / this.batches);
    else this.batches = this.widest;
    this.isCongested &&= this.batches < this.widest;
  }

  refused({ reason }: FlotillaError, nowMs: number): void {
    // Rate limit errors have the same code as overload, but do not indicate that the node is slow.
    if (reason !== 'APPEND_OVERLOAD') return;
    this.record(LIMITS.appendDelayMs, nowMs);
    this.narrowTo(1);
  }

  /** Sends one batch at a time until the next receipt. */
  isolate(): void {
    this.batches = 1;
  }

  private narrowTo(batches: number): void {
    this.batches = Math.max(1, batches);
    this.isCongested = true;
  }

  private record(tookMs: number, atMs: number): void {
    if (tookMs > this.peakMs(atMs)) this.peak = { tookMs, atMs };
  }

  private peakMs(nowMs: number): number {
    return this.peak.tookMs * 2 ** ((this.peak.atMs - nowMs) / HALF_LIFE_MS);
  }
}
