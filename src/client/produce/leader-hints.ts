import type { proto } from '../../wire/index.js';
import type { ProduceLink } from './produce-link.js';

type Notice = Pick<proto.LeaderNotice, 'address' | 'isThisNode'>;

/** Tracks the latest leader notice received on each produce link. */
export class LeaderHints {
  /** `isNew` is true if the leader has changed and no batch has been acknowledged since. */
  private readonly last = new WeakMap<ProduceLink, Notice & { isNew: boolean }>();

  /** Whether the link's previous notice named a different leader. */
  isChange(link: ProduceLink, address: string): boolean {
    return (this.last.get(link)?.address ?? address) !== address;
  }

  record(link: ProduceLink, notice: Notice): void {
    this.last.set(link, { isNew: this.isChange(link, notice.address), ...notice });
  }

  acknowledged(link: ProduceLink): void {
    const last = this.last.get(link);
    if (last !== undefined) last.isNew = false;
  }

  /** Returns the new leader's address if the batches in flight may have gone to its predecessor. */
  successor(link: ProduceLink): string | undefined {
    const last = this.last.get(link);
    return last?.isNew === true ? last.address : undefined;
  }

  isAtLeader(link: ProduceLink): boolean {
    return this.last.get(link)?.isThisNode === true;
  }
}
