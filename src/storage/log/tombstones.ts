import { join } from 'node:path';
import type { FlotillaError, GroupId } from '../../base/index.ts';
import { type HardState, isBehind, type LastEntry } from '../../raft/index.ts';
import { areStampsRequired, type Boots, describeOutdated, ExpectedFiles, groupIdsAmong } from '../directory/index.ts';
import { type Disk, FileError, isDataLoss, readCheckedFile, replaceCheckedFile } from '../disk/index.ts';

const SUFFIX = '.tombstone';

export const tombstoneName = (group: GroupId): string => `${group}${SUFFIX}`;

/** A replica's term, vote and last log entry at the time of its removal. */
export interface Tombstone {
  readonly incarnation: string;
  readonly hardState: HardState;
  readonly lastEntry: LastEntry;
  /** The replica id, which a later replica inherits along with the hard state. */
  readonly replica?: number | undefined;
  /** The last boot that read or wrote the tombstone. Releases before 0.3.0 do not maintain this field. */
  readonly boot?: number | undefined;
}

/**
 * Manages the `groups/<id>.tombstone` files of replicas that have moved away. The stream may return to this node, and a
 * replica that had forgotten its votes and log position could help elect a node with a long-outdated configuration.
 */
export class Tombstones {
  private readonly disk: Disk;
  private readonly groupsPath: string;
  private readonly boots: Boots | undefined;
  private readonly expected: ExpectedFiles;
  private readonly known = new Map<GroupId, Tombstone>();

  constructor(disk: Disk, groupsPath: string, boots?: Boots, expected = new ExpectedFiles()) {
    this.expected = expected;
    this.boots = boots;
    this.disk = disk;
    this.groupsPath = groupsPath;
  }

  /**
   * Reads the tombstones among `names`. Adds a corrupt or outdated tombstone to `corrupt`, or throws DATA_LOSS if
   * `corrupt` is not given.
   */
  async load(names: readonly string[], corrupt?: Map<GroupId, FlotillaError>): Promise<void> {
    const stems = names.filter((name) => name.endsWith(SUFFIX)).map((name) => name.slice(0, -SUFFIX.length));
    for (const group of groupIdsAmong(stems)) {
      try {
        const tombstone = await readCheckedFile<Tombstone>(this.disk, this.pathOf(group));
        if (tombstone === undefined) continue;
        const older = areStampsRequired(this.boots) && describeOutdated(tombstone.boot ?? 0, this.boots?.stampedBoot);
        if (older) throw new FileError('DATA_LOSS', this.pathOf(group), `is ${older}`);
        this.known.set(group, tombstone);
      } catch (error) {
        if (corrupt === undefined || !isDataLoss(error)) throw error;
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

  /** Returns the tombstone only if its incarnation matches, because a recovery starts a new history. */
  of(group: GroupId, incarnation: string): Tombstone | undefined {
    const tombstone = this.known.get(group);
    return tombstone?.incarnation === incarnation ? tombstone : undefined;
  }

  /**
   * Durably writes a tombstone. If the replica had not caught up with the previous tombstone, the last entry of the
   * previous tombstone is kept.
   */
  async write(group: GroupId, tombstone: Tombstone): Promise<void> {
    const { lastEntry } = this.of(group, tombstone.incarnation) ?? tombstone;
    const furthest = isBehind(tombstone.lastEntry, lastEntry) ? lastEntry : tombstone.lastEntry;
    const next = { ...tombstone, lastEntry: furthest, boot: this.boots?.bootCounter };
    await replaceCheckedFile(this.disk, this.pathOf(group), next);
    this.known.set(group, next);
    await this.expected.add(tombstoneName(group));
  }

  async remove(group: GroupId): Promise<void> {
    await this.expected.delete(tombstoneName(group));
    if (this.known.delete(group)) await this.disk.remove(this.pathOf(group));
  }

  private pathOf(group: GroupId): string {
    return join(this.groupsPath, tombstoneName(group));
  }
}
