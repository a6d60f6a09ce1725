import { LIMITS } from '../base/index.ts';
import type { StreamGroup } from '../stream/index.ts';

type Group = Pick<StreamGroup, 'role'>;

/**
 * Limits how many streams this node reconfigures at a time. When a member is replaced, every stream needs a change.
 * Each has to reopen its database, and would compete for open files with the Raft groups that the new member must
 * join first.
 */
export class ChangeLimiter {
  private readonly changing = new Set<Group>();

  /** A stream that has lost its leader does not count, because its change may never finish. */
  get isFull(): boolean {
    return [...this.changing].filter(({ role }) => role === 'leader').length >= LIMITS.streamsReconfigured;
  }

  async track(group: Group, change: Promise<unknown>): Promise<void> {
    this.changing.add(group);
    await change.finally(() => this.changing.delete(group));
  }
}
