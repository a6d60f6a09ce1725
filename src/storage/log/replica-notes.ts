import { join } from 'node:path';
import type { GroupId } from '../../base/index.js';
import { groupIdsAmong } from '../directory/index.js';
import type { Disk } from '../disk/index.js';

const SUFFIX = '.held';

/** Groups 0 and 1 need no note: every member has them. */
const FIRST_NOTED = 2;

/**
 * An empty file, `groups/<id>.held`, stands beside the folder of a replica. Without it a node that has lost the folder
 * would make the replica anew, and vote as if it had never acknowledged anything. A note is made after its folder and
 * removed before it, so no crash leaves one alone.
 */
export class ReplicaNotes {
  private readonly disk: Disk;
  private readonly groupsPath: string;

  constructor(disk: Disk, groupsPath: string) {
    this.disk = disk;
    this.groupsPath = groupsPath;
  }

  /** Makes the notes that a crash has prevented. */
  async complete(names: readonly string[], stored: readonly GroupId[]): Promise<void> {
    const noted = new Set(notedAmong(names));
    for (const group of stored) if (!noted.has(group)) await this.add(group);
  }

  async add(group: GroupId): Promise<void> {
    if (group < FIRST_NOTED) return;
    await this.disk.writeFile(this.pathOf(group), new Uint8Array(0));
    await this.disk.syncDirectory(this.groupsPath);
  }

  async remove(group: GroupId): Promise<void> {
    if (group < FIRST_NOTED) return;
    await this.disk.remove(this.pathOf(group));
    await this.disk.syncDirectory(this.groupsPath);
  }

  private pathOf(group: GroupId): string {
    return join(this.groupsPath, `${group}${SUFFIX}`);
  }
}

/** The groups that have a note and no folder. `names`: of the folder of the groups. */
export function lostReplicas(names: readonly string[]): GroupId[] {
  const stored = new Set(groupIdsAmong(names));
  return notedAmong(names).filter((group) => !stored.has(group));
}

function notedAmong(names: readonly string[]): GroupId[] {
  return groupIdsAmong(names.filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length)));
}
