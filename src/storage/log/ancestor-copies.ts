import { join } from 'node:path';
import type { GroupId } from '../../base/index.ts';
import { groupIdsAmong } from '../directory/index.ts';
import { type Disk, isRemoved, unlessDataLoss } from '../disk/index.ts';
import { headerPath, readHeader, segmentSequenceOf } from '../segment/index.ts';
import { readPurgedFile } from './log-purge.ts';
import { copyFolders, deleteReplicaCopies } from './replica-copies.ts';
import { salvageJournal } from './salvaged-journal.ts';

/** Identifies the deleted streams from which a stream was restored. */
export interface DeletedAncestors {
  readonly incarnations: readonly string[];
  /** Without it, copies are only reported. */
  readonly mayDelete?: boolean;
  /** The index of the stream's last erasure record, if it came with the restore. A copy may have purged it. */
  readonly inheritedThrough?: number | undefined;
  /** The copies of a stream that still exists are left to its own erasures. */
  isDeleted(group: GroupId): boolean;
}

export interface AncestorCopies {
  readonly deleted: readonly string[];
  /** Copies that may still hold erased events. One without a readable incarnation could be another stream's last. */
  readonly kept: readonly string[];
}

type Origin = 'ancestor' | 'unrelated' | 'unknown' | 'empty';

/** A restored stream has a new Raft group id, so the copies that share its events are found by their incarnation. */
export async function deleteAncestorCopies(
  disk: Disk,
  groupsPath: string,
  { incarnations, mayDelete = false, inheritedThrough = Number.POSITIVE_INFINITY, isDeleted }: DeletedAncestors,
): Promise<AncestorCopies> {
  const copies: { group: GroupId; path: string; origin: Origin }[] = [];
  for (const folder of await copyFolders(disk, groupsPath)) {
    const names = await disk.list(folder);
    // An interrupted deletion or restore can leave records without a header. A salvage ignores these directories.
    for (const name of names.filter((each) => isRemoved(each) || /^\d+\.new$/.test(each))) {
      await disk.remove(join(folder, name));
      await disk.syncDirectory(folder);
    }
    const groups = groupIdsAmong(names.map((name) => name.replace(/\.(held|quarantined)$/, '')));
    for (const group of new Set(groups.filter(isDeleted))) {
      const path = join(folder, String(group));
      const origin = names.includes(String(group)) ? await originOf(disk, path, group, incarnations) : 'empty';
      if (origin !== 'empty') copies.push({ group, path, origin });
      else if (await isJournaled(disk, folder, group)) copies.push({ group, path: folder, origin: 'unknown' });
    }
  }
  // Raft group ids are never reused, so one copy identifies the others.
  const groupsOf = (wanted: Origin): Set<GroupId> =>
    new Set(copies.filter(({ origin }) => origin === wanted).map(({ group }) => group));
  const related = groupsOf('ancestor');
  const unrelated = groupsOf('unrelated');
  const suspects = copies.filter(({ group }) => related.has(group) || !unrelated.has(group));
  if (!mayDelete) {
    const kept: string[] = [];
    for (const { path } of suspects)
      if (((await readPurgedFile(disk, path))?.through ?? 0) < inheritedThrough) kept.push(path);
    return { deleted: [], kept };
  }
  const deleted: string[] = [];
  for (const group of related) deleted.push(...(await deleteReplicaCopies(disk, groupsPath, { group, isVoter: true })));
  return { deleted, kept: suspects.filter(({ group }) => !related.has(group)).map(({ path }) => path) };
}

async function originOf(disk: Disk, replica: string, group: GroupId, ancestors: readonly string[]): Promise<Origin> {
  const parts = (await disk.list(replica)).filter((name) => /segments|index/.test(name));
  if (parts.length === 0) return 'empty';
  for (const name of parts.includes('segments') ? await disk.list(join(replica, 'segments')) : []) {
    const segment = join(replica, 'segments', name);
    const sequence = segmentSequenceOf(name);
    if (sequence === undefined) continue;
    // An incarnation has 128 bits, so finding it is proof even if the header fails its checksum.
    const bytes = Buffer.from((await disk.readFile(headerPath(segment))) ?? []);
    if (ancestors.some((incarnation) => bytes.includes(incarnation))) return 'ancestor';
    if ((await unlessDataLoss(readHeader(disk, segment, group, sequence))) !== undefined) return 'unrelated';
  }
  return 'unknown';
}

async function isJournaled(disk: Disk, folder: string, group: GroupId): Promise<boolean> {
  const { frames } = await salvageJournal(disk, folder);
  return frames.some(({ entries }) => entries.some((entry) => entry.group === group && entry.bytes.byteLength > 0));
}
