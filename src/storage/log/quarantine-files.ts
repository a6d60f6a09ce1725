import { dirname, join } from 'node:path';
import type { GroupId } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { QuarantineNote } from '../../raft-group/index.ts';
import { groupIdsAmong, nextQuarantinePath } from '../directory/index.ts';
import { type Disk, readCheckedFile, replaceCheckedFile, unlessDataLoss } from '../disk/index.ts';
import { writeJournal } from './journal-file.ts';
import { tombstoneName } from './tombstones.ts';

const SUFFIX = '.quarantined';

/**
 * Stands in for a corrupt quarantine note. Safety depends only on the existence of the note, so a corrupt note still
 * counts.
 */
const UNREADABLE: QuarantineNote = { reason: 'the quarantine note is corrupt', path: '', atMs: 0 };

export const quarantineNoteName = (group: GroupId): string => `${group}${SUFFIX}`;

export function quarantineNotePath(groupsPath: string, group: GroupId): string {
  return join(groupsPath, quarantineNoteName(group));
}

/**
 * Reads the quarantine notes (`<id>.quarantined`). While a note exists, the directory of its Raft group is missing or
 * is an incomplete replacement.
 */
export async function readQuarantineNotes(
  disk: Disk,
  groupsPath: string,
  listed?: readonly string[],
): Promise<Map<GroupId, QuarantineNote>> {
  const names = (listed ?? (await disk.list(groupsPath))).filter((name) => name.endsWith(SUFFIX));
  const notes = new Map<GroupId, QuarantineNote>();
  for (const group of groupIdsAmong(names.map((name) => name.slice(0, -SUFFIX.length)))) {
    const found = await unlessDataLoss(readCheckedFile<QuarantineNote>(disk, quarantineNotePath(groupsPath, group)));
    const { reason, path, atMs } = found ?? UNREADABLE;
    notes.set(group, { reason, path, atMs });
  }
  return notes;
}

export interface CorruptReplica extends Omit<QuarantineNote, 'path'> {
  readonly group: GroupId;
  /** The replica's records in the node's journal, which is about to drop them. */
  readonly journaled: readonly LogRecord[];
}

/**
 * Moves a closed replica, unchanged, to a new `damaged-<n>/`. A crash before the rename leaves the replica for the next
 * start to verify. After the rename, the note ensures that the replacement gets a new replica id.
 */
export async function moveToQuarantine(
  disk: Disk,
  groupsPath: string,
  { group, journaled, reason, atMs }: CorruptReplica,
): Promise<QuarantineNote> {
  const nodePath = dirname(groupsPath);
  const path = await nextQuarantinePath(disk, nodePath);
  const note = { reason, path, atMs };
  await disk.makeDirectory(path);
  await disk.syncDirectory(nodePath);
  if (journaled.length > 0) await writeJournal(disk, path, new Map([[group, [...journaled]]]));
  for (const folder of [path, groupsPath]) await replaceCheckedFile(disk, quarantineNotePath(folder, group), note);
  const names = await disk.list(groupsPath);
  // Move the tombstone last. Without it, the replica could cast a vote that contradicts an earlier one.
  for (const name of [String(group), tombstoneName(group)].filter((each) => names.includes(each))) {
    await disk.rename(join(groupsPath, name), join(path, name));
    await disk.syncDirectory(path);
    await disk.syncDirectory(groupsPath);
  }
  return note;
}
