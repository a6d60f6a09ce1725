import { type GroupId, LIMITS } from '../../base/index.ts';

/**
 * Limits how many Raft groups of a node campaign at once, and queues the rest. After a node failure or a cluster
 * restart, every group needs a leader. Without a limit, votes would arrive after their elections had timed out and
 * retries would queue behind them, so no Raft group would ever elect a leader.
 */
export class Campaigns {
  private readonly running = new Set<GroupId>();
  /** Queued campaigns, in FIFO order. */
  private readonly waiting = new Map<GroupId, () => boolean>();
  private isStarting = false;

  /** Runs `tick` immediately, unless it would start a campaign that has to wait for a free slot. */
  tick(group: GroupId, needsSlot: boolean, tick: () => boolean): void {
    if (needsSlot) this.begin(group, tick);
    else tick();
  }

  /**
   * Runs `campaign` when a slot is free, possibly immediately. `campaign` returns false if the Raft group has stopped.
   * A group that retries goes to the back of the queue.
   */
  private begin(group: GroupId, campaign: () => boolean): void {
    this.running.delete(group);
    this.waiting.set(group, campaign);
    this.startNext();
  }

  /** Frees a Raft group's slot, because it has an established leader, has yielded to a candidate, or has stopped. */
  end(group: GroupId): void {
    if (this.running.delete(group)) this.startNext();
  }

  private startNext(): void {
    // A campaign may end synchronously and re-enter here, so only the outermost call runs the loop.
    if (this.isStarting) return;
    this.isStarting = true;
    for (const [group, campaign] of this.waiting) {
      if (this.running.size >= LIMITS.campaigns) break;
      this.waiting.delete(group);
      this.running.add(group);
      if (!campaign()) this.running.delete(group);
    }
    this.isStarting = false;
  }
}
