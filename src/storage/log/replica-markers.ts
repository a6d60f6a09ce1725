import { join } from 'node:path';
import type { GroupId } from '../../base/index.ts';
import { type ExpectedFiles, groupIdsAmong, groupOfEntry } from '../directory/index.ts';
import type { Disk } from '../disk/index.ts';

const SUFFIX = '.held';

/** Raft groups 0 and 1 need no `.held` file, because every member has them. */
const FIRST_MARKED_GROUP = 2;

/**
 * Maintains an empty file, `groups/<id>.held`, next to each replica's directory. Without it, a node that lost the
 * directory would recreate the replica and vote as if it had never acknowledged anything. The file is created after the
 * directory and removed before it, so a crash never leaves the file alone. From cluster version 6 on, the identity
 * lists the directory too, which reveals the loss of both.
 */
export class ReplicaMarkers {
  private readonly disk: Disk;
  private readonly groupsPath: string;
  private readonly expected: ExpectedFiles;

  constructor(disk: Disk, groupsPath: string, expected: ExpectedFiles) {
    this.expected = expected;
    this.disk = disk;
    this.groupsPath = groupsPath;
  }

  /** Creates any `.held` files that are missing because of a crash. */
  async complete(names: readonly string[], stored: readonly GroupId[]): Promise<void> {
    const marked = new Set(markedGroupsAmong(names));
    for (const group of stored) if (!marked.has(group)) await this.add(group);
  }

  async add(group: GroupId): Promise<void> {
    await this.expected.add(String(group));
    if (group < FIRST_MARKED_GROUP) return;
    await this.disk.writeFile(this.pathOf(group), new Uint8Array(0));
    await this.disk.syncDirectory(this.groupsPath);
  }

  async remove(group: GroupId): Promise<void> {
    await this.expected.delete(String(group));
    if (group < FIRST_MARKED_GROUP) return;
    await this.disk.remove(this.pathOf(group));
    await this.disk.syncDirectory(this.groupsPath);
  }

  private pathOf(group: GroupId): string {
    return join(this.groupsPath, `${group}${SUFFIX}`);
  }
}

/**
 * Returns the replicas, tombstones and quarantine notes that are `expected` or have a `.held` file, but do not exist.
 * `names` is the listing of `groups/`.
 */
export function lostEntries(
  names: readonly string[],
  expected: readonly string[] = [],
): { name: string; group: GroupId }[] {
  const stored = new Set(names);
  return [...new Set([...expected, ...markedGroupsAmong(names).map(String)])].flatMap((name) => {
    const group = groupOfEntry(name);
    return group === undefined || stored.has(name) ? [] : [{ name, group }];
  });
}

function markedGroupsAmong(names: readonly string[]): GroupId[] {
  return groupIdsAmong(names.filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length)));
}
