import { Semaphore, TimeSlicer } from '../../../async/index.ts';
import { LIMITS } from '../../../base/index.ts';
import type { Clock, Timer } from '../../../raft-group/index.ts';
import { BlockQueues } from './block-cache.ts';

/** An index that is in use. */
export interface BudgetUser {
  /** The memory that {@link shrink} would free. */
  readonly freeableBytes: number;
  /** Why it cannot write, and so cannot free its memory. */
  readonly failure: string | undefined;
  shrink(): void;
  /** Called every `LIMITS.indexTickMs`. */
  tick(): void;
}

/** A memory table is flushed when it uses this much memory, or covers this much of the log. */
export function tableBytesOf({ segmentBytes }: { readonly segmentBytes: number }): number {
  return Math.min(LIMITS.indexTableBytes, 2 * segmentBytes);
}

/** The memory and CPU time that the indexes of all streams on a node share. */
export class IndexBudget {
  /** Separate from the readers' time slices, so that scans cannot starve a rebuild. */
  readonly slices: TimeSlicer;
  readonly updates = new Semaphore(4);
  readonly flushes = new Semaphore(4);
  readonly merges = new Semaphore(1);
  /** Large merges and purges. They can take minutes, during which new runs must still be merged. */
  readonly rewrites = new Semaphore(1);
  /** The memory tables of rebuilds, which `LIMITS.indexTablesBytes` does not count. */
  readonly rebuilds = new Semaphore(1);
  readonly blocks = new BlockQueues();
  /** The lookups that are scanning a log because its index cannot be written. */
  fallbackScans = 0;
  private readonly clock: Clock;
  /** The size of each user's memory tables. */
  private readonly users = new Map<BudgetUser, number>();
  private tableBytes = 0;
  private timer: Timer | undefined;

  constructor(clock: Clock) {
    this.clock = clock;
    this.slices = new TimeSlicer(clock);
  }

  get memoryBytes(): number {
    return this.tableBytes + this.blocks.bytes;
  }

  /** If true, no memory table may grow. */
  get isExhausted(): boolean {
    return this.tableBytes >= LIMITS.indexTablesBytes;
  }

  /** Whether the memory tables take more than one index needs while it flushes at leisure. */
  get isTight(): boolean {
    return this.tableBytes >= LIMITS.indexTablesBytes / 2;
  }

  /** Whether the memory stays exhausted until a failed write succeeds. */
  get isStuck(): boolean {
    return this.isExhausted && [...this.users.keys()].some(({ failure }) => failure !== undefined);
  }

  /** Registers a user, or updates the size of its memory tables. */
  use(user: BudgetUser, bytes: number): void {
    this.tableBytes += bytes - (this.users.get(user) ?? 0);
    this.users.set(user, bytes);
    this.schedule();
  }

  leave(user: BudgetUser): void {
    this.tableBytes -= this.users.get(user) ?? 0;
    this.users.delete(user);
    if (this.users.size > 0) return;
    this.timer?.cancel();
    this.timer = undefined;
  }

  /**
   * Shrinks the largest index if the active memory tables take half the budget. The other half is for tables that are
   * being flushed.
   */
  relieve(): void {
    if (this.tableBytes < LIMITS.indexTablesBytes / 2) return;
    let total = 0;
    let largest: BudgetUser | undefined;
    for (const user of this.users.keys()) {
      total += user.freeableBytes;
      if (user.freeableBytes > (largest?.freeableBytes ?? 0)) largest = user;
    }
    if (total >= LIMITS.indexTablesBytes / 2) largest?.shrink();
  }

  private schedule(): void {
    this.timer ??= this.clock.after(LIMITS.indexTickMs, () => {
      this.timer = undefined;
      for (const user of [...this.users.keys()]) user.tick();
      if (this.users.size > 0) this.schedule();
    });
  }
}
