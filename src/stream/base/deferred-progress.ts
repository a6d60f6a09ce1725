import type { Clock, Timer } from '../../raft-group/index.ts';

/** Proposes progress in the current event loop iteration, and resolves when it has an outcome. Never rejects. */
export type WriteProgress = () => Promise<unknown>;

/**
 * Holds the acknowledgements and checkpoints that nobody waits for, so that they share the log entry of a later append.
 * Each consumer group and projection has at most one write here.
 */
export class DeferredProgress {
  private readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  private readonly writes = new Map<WriteProgress, { readonly minMs: number; readonly dueMs: number }>();
  /** By minimum delay, when the oldest write with that delay may join an append. */
  private readonly readyMs = new Map<number, number>();
  /** Left running when its write is taken, which is cheaper than a new timer for each write. */
  private alarm: { readonly timer: Timer; readonly dueMs: number } | undefined;

  constructor(clock: DeferredProgress['clock']) {
    this.clock = clock;
  }

  /**
   * Runs `write` with the first append after `minMs`, or after `maxMs` at the latest. It runs earlier together with an
   * older write that has the same `minMs`, so that their responses share a message. Repeating this has no effect.
   */
  add(write: WriteProgress, minMs: number, maxMs: number): void {
    if (this.writes.has(write)) return;
    const nowMs = this.clock.nowMs();
    this.writes.set(write, { minMs, dueMs: nowMs + maxMs });
    this.readyMs.getOrInsert(minMs, nowMs + minMs);
    this.wakeAt(nowMs + maxMs);
  }

  remove(write: WriteProgress): void {
    if (this.writes.delete(write) && this.writes.size === 0) this.readyMs.clear();
  }

  /** Call right after an append was proposed. */
  onAppend(): void {
    if (this.writes.size === 0) return;
    const nowMs = this.clock.nowMs();
    for (const [minMs, readyMs] of this.readyMs) {
      if (readyMs > nowMs) continue;
      this.readyMs.delete(minMs);
      for (const [write, deferral] of this.writes) {
        if (deferral.minMs !== minMs) continue;
        this.writes.delete(write);
        void write();
      }
    }
  }

  /** Writes everything now. Returns undefined if nothing is deferred. */
  flush(): Promise<unknown> | undefined {
    this.alarm?.timer.cancel();
    this.alarm = undefined;
    if (this.writes.size === 0) return undefined;
    const writes = [...this.writes.keys()];
    this.writes.clear();
    this.readyMs.clear();
    return Promise.all(writes.map((write) => write()));
  }

  private wakeAt(dueMs: number): void {
    if (dueMs >= (this.alarm?.dueMs ?? Number.POSITIVE_INFINITY)) return;
    this.alarm?.timer.cancel();
    const timer = this.clock.after(Math.max(0, Math.ceil(dueMs - this.clock.nowMs())), () => {
      this.alarm = undefined;
      const nextMs = Math.min(...Array.from(this.writes.values(), (each) => each.dueMs));
      if (nextMs <= dueMs) void this.flush();
      else this.wakeAt(nextMs);
    });
    this.alarm = { timer, dueMs };
  }
}
