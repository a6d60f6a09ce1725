import type { proto } from '../../wire/index.js';
import type { ProduceLink } from './produce-link.js';

type Notice = Pick<proto.LeaderNotice, 'address' | 'isThisNode'>;

/** What the node of each produce link has said last of the leader. */
export class LeaderNews {
  /** `isNew`: it replaces another leader, and no batch was acknowledged since. */
  private readonly last = new WeakMap<ProduceLink, Notice & { isNew: boolean }>();

  /** Whether the node has named another leader before. */
  isChange(link: ProduceLink, address: string): boolean {
    return (this.last.get(link)?.address ?? address) !== address;
  }

  told(link: ProduceLink, notice: Notice): void {
    this.last.set(link, { isNew: this.isChange(link, notice.address), ...notice });
  }

  acknowledged(link: ProduceLink): void {
    const last = this.last.get(link);
    if (last !== undefined) last.isNew = false;
  }

  /** The address of the new leader, where what is in flight may have gone to the one before it. */
  successor(link: ProduceLink): string | undefined {
    const last = this.last.get(link);
    return last?.isNew === true ? last.address : undefined;
  }

  isAtLeader(link: ProduceLink): boolean {
    return this.last.get(link)?.isThisNode === true;
  }
}
