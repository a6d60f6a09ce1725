import { join } from 'node:path';
import type { GroupId } from '../../base/index.js';
import { groupIdsAmong } from '../directory/index.js';
import type { Disk } from '../disk/index.js';

const SUFFIX = '.held';

/** Raft groups 0 and 1 need no `.held` file, because every member has them. */
const FIRST_MARKED_GROUP = 2;

/**
 * Maintains an empty file, `groups/<id>.held`, next to each replica's directory. Without it, a node that lost the
 * directory would recreate the replica and vote as if it had never acknowledged anything. The file is created after the
 * directory and removed before it, so a crash never leaves the file alone.
 */
export class ReplicaMarkers {
  private readonly disk: Disk;
  private readonly groupsPath: string;

  constructor(disk: Disk, groupsPath: string) {
    this.disk = disk;
    this.groupsPath = groupsPath;
  }

  /** Creates any `.held` files that are missing because of a crash. */
  async complete(names: readonly string[], stored: readonly GroupId[]): Promise<void> {
    const noted = new Set(markedGroupsAmong(names));
    for (const group of stored) if (!noted.has(group)) await this.add(group);
  }

  async add(group: GroupId): Promise<void> {
    if (group < FIRST_MARKED_GROUP) return;
    await this.disk.writeFile(this.pathOf(group), new Uint8Array(0));
    await this.disk.syncDirectory(this.groupsPath);
  }

  async remove(group: GroupId): Promise<void> {
    if (group < FIRST_MARKED_GROUP) return;
    await this.disk.remove(this.pathOf(group));
    await this.disk.syncDirectory(this.groupsPath);
  }

  private pathOf(group: GroupId): string {
    return join(this.groupsPath, `${group}${SUFFIX}`);
  }
}

/** Returns the Raft groups that have a `.held` file but no directory. `names` is the listing of `groups/`. */
export function lostReplicas(names: readonly string[]): GroupId[] {
  const stored = new Set(groupIdsAmong(names));
  return markedGroupsAmong(names).filter((group) => !stored.has(group));
}

function markedGroupsAmong(names: readonly string[]): GroupId[] {
  return groupIdsAmong(names.filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length)));
}
