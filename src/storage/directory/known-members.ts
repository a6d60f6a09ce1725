import { dirname, join } from 'node:path';
import { LIMITS, type Member, type Voucher } from '../../base/index.ts';
import {
  type Disk,
  type FileObserver,
  isStoredAs,
  readCheckedFile,
  replaceCheckedFile,
  unlessCorrupt,
  unlessDataLoss,
} from '../disk/index.ts';

const pathOf = (nodePath: string): string => join(nodePath, 'known-members');

/** Identifies one boot of a node by its number and a random id. */
interface Boot {
  readonly bootCounter: number;
  readonly bootId: string;
}

/** A cluster member with its latest observed boot. The boot counter is 0 if none has been observed. */
export interface KnownMember extends Member, Boot {}

/** The last recorded cluster membership, including this node's own identity. */
export interface KnownCluster {
  readonly clusterId: string;
  /** Includes a copy of the node's private key (see `NodeKey`). */
  readonly self: Member & { readonly secret: string };
  /** The other members. */
  readonly others: readonly KnownMember[];
  /** Signed statements that prove this node's membership to peers whose member list is out of date. */
  readonly vouchers: readonly Voucher[];
  /** Key fingerprints of members migrated from release 0.1.0a, by instance id. */
  readonly migratedKeys?: Readonly<Record<string, string>>;
}

/**
 * Stores the cluster membership outside the Raft log, in the checked file `known-members`. It has two purposes:
 *
 * - A peer's boot is recorded before any of its messages are accepted, so a rollback of that peer's disk is detected
 *   even after this node restarts.
 * - A node with a corrupt log or identity finds the members to contact in order to rejoin.
 *
 * If the file is lost, it is recreated from the log and from subsequent handshakes.
 */
export class KnownMembers {
  private readonly disk: Disk;
  private readonly path: string;
  private content: KnownCluster | undefined;
  /** The observed boots of peers that are not members, or not yet. */
  private readonly unknownPeers = new Map<string, Boot>();
  private written: KnownCluster | undefined;
  private writing: Promise<void> | undefined;

  private constructor(disk: Disk, path: string, content: KnownCluster | undefined) {
    this.disk = disk;
    this.path = path;
    this.content = content;
    this.written = content;
  }

  static async open(disk: Disk, nodePath: string): Promise<KnownMembers> {
    return new KnownMembers(disk, pathOf(nodePath), await unlessDataLoss(readKnownMembers(disk, nodePath)));
  }

  /** The write in progress, if any. */
  get settled(): Promise<void> | undefined {
    return this.writing;
  }

  /** Undefined if the node has not joined a cluster yet, or if the file was lost. */
  get cluster(): KnownCluster | undefined {
    return this.content;
  }

  /** Durably records the current membership. Keeps the observed boots of the remaining members. */
  async updateMembers(
    clusterId: string,
    self: KnownCluster['self'],
    { members, vouchers }: { readonly members: readonly Member[]; readonly vouchers: readonly Voucher[] },
  ): Promise<void> {
    const others = members
      .filter(({ actor }) => actor !== self.actor)
      .map(({ actor, instance, address }) => {
        const { bootCounter = 0, bootId = '' } = this.lastBoot(instance) ?? {};
        return { actor, instance, address, bootCounter, bootId };
      });
    for (const { instance } of others) this.unknownPeers.delete(instance);
    const kept = this.content?.clusterId === clusterId ? this.content : undefined;
    await this.change({ ...kept, clusterId, self, others, vouchers });
  }

  /** Durably records the key fingerprints of migrated members. */
  async pin(migratedKeys: Readonly<Record<string, string>>): Promise<void> {
    if (this.content !== undefined) await this.change({ ...this.content, migratedKeys });
  }

  /** Returns the latest observed boot of an instance. */
  lastBoot(instance: string): Boot | undefined {
    return this.content?.others.find((known) => known.instance === instance) ?? this.unknownPeers.get(instance);
  }

  /** Durably records a member's boot. A non-member's boot is kept in memory until it becomes a member. */
  async recordBoot(instance: string, boot: Boot): Promise<void> {
    const { content } = this;
    if (content === undefined || !content.others.some((known) => known.instance === instance)) {
      if (this.unknownPeers.size < LIMITS.peerAddresses) this.unknownPeers.set(instance, boot);
      return;
    }
    const others = content.others.map((known) => (known.instance === instance ? { ...known, ...boot } : known));
    await this.change({ ...content, others });
  }

  /** Verifies the file, and rewrites it from memory if it differs. */
  async scrub(observer: FileObserver): Promise<void> {
    const { content } = this;
    if (content === undefined || this.writing !== undefined) return;
    const found = await unlessCorrupt(readKnownMembers(this.disk, dirname(this.path)));
    if (this.content !== content || isStoredAs(found, content)) return;
    observer.fileDamaged?.(this.path, 'it is corrupt, missing or outdated');
    this.written = undefined;
    await this.change(content);
    observer.fileRepaired?.(this.path);
  }

  private async change(content: KnownCluster): Promise<void> {
    if (JSON.stringify(content) !== JSON.stringify(this.content)) this.content = content;
    while (this.written !== this.content) {
      this.writing ??= this.write();
      await this.writing;
    }
  }

  private async write(): Promise<void> {
    const { content } = this;
    try {
      if (content !== undefined) await replaceCheckedFile(this.disk, this.path, content);
      this.written = content;
    } finally {
      this.writing = undefined;
    }
  }
}

/** Returns undefined if the file does not exist. Throws DATA_LOSS if it is corrupt. */
export async function readKnownMembers(disk: Disk, nodePath: string): Promise<KnownCluster | undefined> {
  const content = await readCheckedFile<KnownCluster>(disk, pathOf(nodePath));
  if (content === undefined) return undefined;
  const { clusterId, self, others, vouchers, migratedKeys } = content;
  return { clusterId, self, others, vouchers, ...(migratedKeys && { migratedKeys }) };
}
