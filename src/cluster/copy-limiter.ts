import { type ActorId, type GroupId, LIMITS } from '../base/index.ts';

/** A waiting stream asks again after `memberRetryMs`. If it does not, it must not hold up the others. */
const WAITING_MS = 5 * LIMITS.memberRetryMs;

/** A stream that its leader is copying to new replicas. */
export interface Copy {
  readonly id: GroupId;
  /** The reachable members that should have a replica but are not voters yet. */
  readonly targets: readonly ActorId[];
  /** The targets that make no progress, for example because their disk is full. */
  readonly stalledTargets: readonly ActorId[];
}

/**
 * Limits how many streams this node copies to new replicas at a time. Copies to a stalled member do not count, and no
 * new copies to such a member are started. Streams are copied in the order of their creation.
 */
export class CopyLimiter {
  private readonly admitted = new Set<Copy>();
  /** When each waiting stream last asked. */
  private readonly waiting = new Map<Copy, number>();

  admits(copy: Copy, nowMs: number): boolean {
    for (const each of this.admitted) if (each.targets.length === 0) this.admitted.delete(each);
    if (this.admitted.has(copy)) return true;
    const admitted = [...this.admitted];
    const stalled = admitted.flatMap(({ stalledTargets }) => stalledTargets);
    const proceeds = ({ targets }: Copy): boolean => targets.some((actor) => !stalled.includes(actor));
    if (!proceeds(copy)) return false;
    this.waiting.set(copy, nowMs);
    let free = LIMITS.streamsCopied - admitted.filter(proceeds).length;
    for (const [other, requestedMs] of this.waiting) {
      if (free <= 0) break;
      if (nowMs - requestedMs > WAITING_MS) this.waiting.delete(other);
      else if (other.id < copy.id) free--;
    }
    if (free <= 0) return false;
    this.waiting.delete(copy);
    this.admitted.add(copy);
    return true;
  }
}
