import { join } from 'node:path';
import { FlotillaError, type GroupId } from '../../base/index.js';
import { type HardState, isBehind, type LastEntry } from '../../raft/index.js';
import { areStampsRequired, type Boots, groupIdsAmong, olderCopyOf } from '../directory/index.js';
import { type Disk, isDamage, readCheckedFile, replaceCheckedFile } from '../disk/index.js';

const SUFFIX = '.tombstone';

export const tombstoneName = (group: GroupId): string => `${group}${SUFFIX}`;

/** What a replica had promised when it was removed. */
export interface Tombstone {
  readonly incarnation: string;
  readonly hardState: HardState;
  readonly lastEntry: LastEntry;
  /** The replica id, which a later replica inherits with the promises. */
  readonly replica?: number | undefined;
  /** The last start that read or wrote it. Releases before 0.3.0 do not maintain it. */
  readonly boot?: number | undefined;
}

/**
 * A replica that moves away leaves `groups/<id>.tombstone`. The stream may come back to this node, and a replica that
 * had forgotten its promises could elect a node that still believes in the members of long ago.
 */
export class Tombstones {
  private readonly disk: Disk;
  private readonly groupsPath: string;
  private readonly boots: Boots | undefined;
  private readonly known = new Map<GroupId, Tombstone>();

  constructor(disk: Disk, groupsPath: string, boots?: Boots) {
    this.boots = boots;
    this.disk = disk;
    this.groupsPath = groupsPath;
  }

  /** Reads the tombstones among `names`. A corrupt or outdated one is added to `corrupt`, or else throws DATA_LOSS. */
  async load(names: readonly string[], corrupt?: Map<GroupId, FlotillaError>): Promise<void> {
    const stems = names.filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length));
    for (const group of groupIdsAmong(stems)) {
      try {
        const tombstone = await readCheckedFile<Tombstone>(this.disk, this.pathOf(group));
        if (tombstone === undefined) continue;
        const older = areStampsRequired(this.boots) && olderCopyOf(tombstone.boot ?? 0, this.boots?.stampedBoot);
        if (older) throw new FlotillaError('DATA_LOSS', `${this.pathOf(group)} is ${older}`);
        this.known.set(group, tombstone);
      } catch (error) {
        if (corrupt === undefined || !isDamage(error)) throw error;
        corrupt.set(group, error);
      }
    }
  }

  /** Durably writes the current boot into every tombstone. */
  async stamp(): Promise<void> {
    for (const [group, tombstone] of this.known)
      if (tombstone.boot !== this.boots?.bootCounter) await this.write(group, tombstone);
  }

  groups(): GroupId[] {
    return [...this.known.keys()];
  }

  /** Promises hold for one incarnation only: a recovery begins another history. */
  of(group: GroupId, incarnation: string): Tombstone | undefined {
    const tombstone = this.known.get(group);
    return tombstone?.incarnation === incarnation ? tombstone : undefined;
  }

  /** Durable when it resolves. A replica that goes before it has caught up keeps the promises of the one before it. */
  async write(group: GroupId, tombstone: Tombstone): Promise<void> {
    const { lastEntry } = this.of(group, tombstone.incarnation) ?? tombstone;
    const furthest = isBehind(tombstone.lastEntry, lastEntry) ? lastEntry : tombstone.lastEntry;
    const next = { ...tombstone, lastEntry: furthest, boot: this.boots?.bootCounter };
    await replaceCheckedFile(this.disk, this.pathOf(group), next);
    this.known.set(group, next);
  }

  async remove(group: GroupId): Promise<void> {
    if (this.known.delete(group)) await this.disk.remove(this.pathOf(group));
  }

  private pathOf(group: GroupId): string {
    return join(this.groupsPath, tombstoneName(group));
  }
}
