import { join } from 'node:path';
import type { FlotillaError, GroupId } from '../../base/index.js';
import { type HardState, isBehind, type LastEntry } from '../../raft/index.js';
import { groupIdsAmong } from '../directory/index.js';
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
}

/**
 * A replica that moves away leaves `groups/<id>.tombstone`. The stream may come back to this node, and a replica that
 * had forgotten its promises could elect a node that still believes in the members of long ago.
 */
export class Tombstones {
  private readonly disk: Disk;
  private readonly groupsPath: string;
  private readonly known = new Map<GroupId, Tombstone>();

  constructor(disk: Disk, groupsPath: string) {
    this.disk = disk;
    this.groupsPath = groupsPath;
  }

  /** Reads the tombstones among `names`. A corrupt one is added to `corrupt`; without that map, it throws DATA_LOSS. */
  async load(names: readonly string[], corrupt?: Map<GroupId, FlotillaError>): Promise<void> {
    const stems = names.filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length));
    for (const group of groupIdsAmong(stems)) {
      try {
        const tombstone = await readCheckedFile<Tombstone>(this.disk, this.pathOf(group));
        if (tombstone !== undefined) this.known.set(group, tombstone);
      } catch (error) {
        if (corrupt === undefined || !isDamage(error)) throw error;
        corrupt.set(group, error);
      }
    }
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
    const next = isBehind(tombstone.lastEntry, lastEntry) ? { ...tombstone, lastEntry } : tombstone;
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
