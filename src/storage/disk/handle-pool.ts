import type { BudgetUse } from '../../base/index.ts';
import type { Clock, Timer } from '../../raft-group/index.ts';

/** A handle that occupies a slot in the pool. */
export interface Evictable {
  readonly inUse: boolean;
  /** Closes the handle and releases its slot. `isIdle` means that no caller is waiting for the slot. Never rejects. */
  evict(isIdle: boolean): Promise<void>;
}

/**
 * A strict limit on open handles. If all slots are taken, opening waits until the least recently used handle has been
 * closed. Code that is using one handle must not use a second handle from the same pool, because that could deadlock.
 */
export class HandlePool implements BudgetUse {
  readonly limit: number;
  /** The number of slots held by handles that are opening, open or closing. */
  used = 0;
  private readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  private readonly idleMs: number;
  /** The least recently used handle comes first. */
  private readonly lastUseMs = new Map<Evictable, number>();
  private readonly waiting = new Set<() => void>();
  private evictions = 0;
  private timer: Timer | undefined;

  constructor(limit: number, idleMs: number, clock: HandlePool['clock']) {
    this.limit = limit;
    this.idleMs = idleMs;
    this.clock = clock;
  }

  /** Callers are served in order of arrival. */
  async acquire(): Promise<void> {
    if (this.used < this.limit) {
      this.used++;
      return;
    }
    await new Promise<void>((resolve) => {
      this.waiting.add(resolve);
      this.makeRoom();
    });
  }

  release(): void {
    const [next] = this.waiting;
    if (next === undefined) {
      this.used--;
      return;
    }
    this.waiting.delete(next);
    next();
  }

  /** Records a use of an open handle. */
  touch(handle: Evictable): void {
    this.lastUseMs.delete(handle);
    this.lastUseMs.set(handle, this.clock.nowMs());
    if (this.waiting.size > 0) this.makeRoom();
    this.timer ??= this.clock.after(this.idleMs, () => void this.closeIdle());
  }

  /** Stops tracking a handle that is closing. */
  forget(handle: Evictable): void {
    this.lastUseMs.delete(handle);
  }

  private makeRoom(): void {
    for (const handle of this.lastUseMs.keys()) {
      if (this.evictions >= this.waiting.size) return;
      if (handle.inUse) continue;
      this.evictions++;
      void handle.evict(false).then(() => {
        this.evictions--;
        this.makeRoom();
      });
    }
  }

  /** Closes one handle at a time, because each occupies a thread that writes also need. */
  private async closeIdle(): Promise<void> {
    for (const [handle, usedMs] of this.lastUseMs) {
      const leftMs = Math.ceil(usedMs + this.idleMs - this.clock.nowMs());
      if (leftMs > 0) {
        this.timer = this.clock.after(leftMs, () => void this.closeIdle());
        return;
      }
      if (!handle.inUse) await handle.evict(true);
    }
    this.timer = undefined;
  }
}
