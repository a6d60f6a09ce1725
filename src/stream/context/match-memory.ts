import { LIMITS } from '../../base/index.ts';

interface Holder {
  /** Drops the matches, and calls `release`. */
  fallBehind(): void;
}

/**
 * Limits the memory of the matches that a node's consumers have not read yet. Consumers share matches, so it does not
 * count them per consumer: one that holds any falls behind once enough newer ones were created.
 */
export class MatchMemory {
  private createdBytes = 0;
  /** The value of `createdBytes` when each holder got its oldest match, in ascending order. */
  private readonly holders = new Map<Holder, number>();

  hold(holder: Holder): void {
    this.holders.set(holder, this.createdBytes);
  }

  release(holder: Holder): void {
    this.holders.delete(holder);
  }

  created(bytes: number): void {
    this.createdBytes += bytes;
    for (const [holder, since] of this.holders) {
      if (this.createdBytes - since <= LIMITS.unreadMatchesBytes) return;
      holder.fallBehind();
    }
  }
}
