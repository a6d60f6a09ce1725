import { type CounterRange, mergeRanges } from '../../../state-machines/stream/index.ts';
import type { OpenEvent } from '../base/open-event.ts';

/** Tracks the events that keep their leases while the log is read again (see `OpenEvent.isCarried`). */
export class CarriedEvents {
  private readonly inFlight = new Set<OpenEvent>();
  /** The keys of those that were settled since the last change. The new feed may still read their duplicates. */
  private readonly settled = new Set<number>();
  /** Those that retention has removed. They count as skipped only if their delivery ends without settling them. */
  private readonly removed = new Set<OpenEvent>();
  /** The highest key of a carried event, settled or not, that the ledger does not cover, or 0. */
  lastKey = 0;

  get size(): number {
    return this.inFlight.size;
  }

  all(): OpenEvent[] {
    return [...this.inFlight];
  }

  /** Starts a change. The old feed has counted the events before `firstCounter` as removed, except for `held`. */
  carry(held: readonly OpenEvent[], firstCounter: number): void {
    this.settled.clear();
    this.lastKey = 0;
    for (const open of held) {
      if (!open.isCarried && open.key < firstCounter) this.removed.add(open);
      // Settle only the event itself, because the non-matching events just before it may match the new filter.
      open.first = open.counter;
      this.add(open);
    }
  }

  add(open: OpenEvent): void {
    open.isCarried = true;
    open.requireHistory();
    this.inFlight.add(open);
    this.lastKey = Math.max(this.lastKey, open.key);
  }

  /** Call after a removal. Returns the removed events, in flight or settled, that the new feed must not count. */
  removeBefore(firstCounter: number): CounterRange[] {
    const removed = this.all().filter(({ key, copies }) => key < firstCounter && copies === undefined);
    for (const open of removed) this.removed.add(open);
    return mergeRanges([...removed.map(({ key }) => key), ...this.settled].map((key) => [key, key]));
  }

  detach(): void {
    this.lastKey = 0;
    for (const open of this.inFlight) {
      open.isDetached = true;
      open.reloadedFor = undefined;
    }
  }

  /** Whether an event of the new feed duplicates a carried event that has been settled. */
  isSettled(open: OpenEvent): boolean {
    return this.settled.size > 0 && this.settled.has(open.key);
  }

  /** Records the end of a delivery. If the event is lost to retention, the caller must count it as skipped. */
  end(open: OpenEvent, isSettled: boolean): { readonly isLost: boolean } {
    this.inFlight.delete(open);
    if (isSettled) this.settled.add(open.key);
    return { isLost: this.removed.delete(open) && !isSettled && !open.isErased && !open.isCancelled };
  }
}
