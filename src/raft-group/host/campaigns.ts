import { type GroupId, LIMITS } from '../../base/index.js';

/**
 * Lets so many groups of a node campaign at a time, and the others wait for their turn. After the loss of a node, or a
 * start of all of them, every group wants a leader at once. If all campaigned, the answers would come when they have
 * given up, and the next attempts would queue behind those: none would ever be led.
 */
export class Campaigns {
  private readonly running = new Set<GroupId>();
  /** In the order of their turns. */
  private readonly waiting = new Map<GroupId, () => boolean>();
  private isStarting = false;

  /** Lets a group's time pass: at once, or, where that begins a campaign, when it is its turn. */
  tick(group: GroupId, isCampaign: boolean, tick: () => boolean): void {
    if (isCampaign) this.begin(group, tick);
    else tick();
  }

  /**
   * Runs `campaign` when it is the group's turn, perhaps at once; it returns false where the group has stopped. A group
   * that tries again goes behind those that wait.
   */
  private begin(group: GroupId, campaign: () => boolean): void {
    this.running.delete(group);
    this.waiting.set(group, campaign);
    this.startNext();
  }

  /** The group has a leader that can commit, waits for another's success, or is gone. */
  end(group: GroupId): void {
    if (this.running.delete(group)) this.startNext();
  }

  private startNext(): void {
    // A campaign may end as soon as it has begun: all are started by one loop.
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
