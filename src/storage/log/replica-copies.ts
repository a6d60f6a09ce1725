import { basename, dirname, join } from 'node:path';
import { FlotillaError, type GroupId, type LogIndex } from '../../base/index.ts';
import { type LogRecord, openRecord } from '../../codecs/index.ts';
import { recoveryStagingPathOf } from '../directory/index.ts';
import { type Disk, removeDirectories } from '../disk/index.ts';
import { journalMarkerPath, journalPath, removeJournalFiles, writeJournal } from './journal-file.ts';
import { readPurgedFile } from './log-purge.ts';
import { salvageJournal } from './salvaged-journal.ts';

/** The directories into which a quarantine, a resync, a repair or a recovery moves entries of `groups/`. */
const COPY_DIRECTORY = /^(damaged|replaced)-\d+$/;

export interface ErasedReplica {
  readonly group: GroupId;
  readonly incarnation: string;
  /** The index of the erasure record. */
  readonly through: LogIndex;
  /** Whether the live replica votes, and therefore has every event that a copy of it had acknowledged. */
  readonly isVoter: boolean;
}

/** Without an erasure, it selects every copy of the Raft group. */
type CopySelection = ErasedReplica | Pick<ErasedReplica, 'group' | 'isVoter'>;

export async function copyFolders(disk: Disk, groupsPath: string): Promise<string[]> {
  const nodePath = dirname(groupsPath);
  const names = (await disk.list(nodePath)).filter((name) => COPY_DIRECTORY.test(name));
  return names.sort().map((name) => join(nodePath, name));
}

/**
 * Deletes the replicas that a repair or recovery built before it was interrupted. A node starts only if that run had
 * not changed its data yet, and the next run builds them again.
 */
export async function deleteAbandonedStaging(disk: Disk, groupsPath: string): Promise<void> {
  const nodePath = dirname(groupsPath);
  const staging = recoveryStagingPathOf(nodePath);
  if (!(await disk.list(nodePath)).includes(basename(staging))) return;
  await disk.remove(staging);
  await disk.syncDirectory(nodePath);
}

/** Deletes the copies of a replica that may hold erased events, and returns their paths. */
export async function deleteReplicaCopies(disk: Disk, groupsPath: string, replica: CopySelection): Promise<string[]> {
  const deleted: string[] = [];
  for (const folder of await copyFolders(disk, groupsPath)) {
    if (await deleteCopyIn(disk, folder, replica)) deleted.push(join(folder, String(replica.group)));
  }
  return deleted;
}

async function deleteCopyIn(disk: Disk, folder: string, replica: CopySelection): Promise<boolean> {
  const { group, isVoter } = replica;
  const own = new RegExp(`^(removed-)*${group}(\\.|$)`);
  const names = await disk.list(folder);
  const entries = names.filter((name) => own.test(name));
  const copy = join(folder, String(group));
  const purged = names.includes(String(group)) ? await readPurgedFile(disk, copy) : undefined;
  if ('through' in replica && purged?.incarnation === replica.incarnation && purged.through >= replica.through)
    return false;
  const hasJournal = (await disk.readFile(journalPath(folder))) !== undefined;
  if (entries.length === 0 && !hasJournal) return false;
  if (!isVoter) throw new FlotillaError('NOT_READY', `${folder} is kept until this node's replica votes again`);

  if (hasJournal) await dropFromJournal(disk, folder, group);
  if (entries.length > 0) await removeDirectories(disk, ...entries.map((name) => join(folder, name)));
  await disk.syncDirectory(folder);
  if ((await disk.list(folder)).length === 0) {
    await disk.remove(folder);
    await disk.syncDirectory(dirname(folder));
  }
  return entries.length > 0;
}

/**
 * Rewrites a copy of the journal without the records of the Raft group `erased`. Keeps only the readable records of the
 * other Raft groups, because stale frames and corrupt bytes may belong to any Raft group.
 */
async function dropFromJournal(disk: Disk, folder: string, erased: GroupId): Promise<void> {
  const { frames, isComplete } = await salvageJournal(disk, folder);
  const kept = new Map<GroupId, LogRecord[]>();
  for (const { group, bytes } of frames.flatMap(({ entries }) => entries)) {
    if (group === erased) continue;
    if (!kept.has(group) || bytes.byteLength === 0) kept.set(group, []);
    const record = intactRecord(bytes);
    if (record !== undefined) kept.get(group)?.push(record);
  }
  const staged = join(folder, 'journal-purged');
  await disk.remove(staged);
  if (![...kept.values()].some((records) => records.length > 0)) return await removeJournalFiles(disk, folder);

  await disk.makeDirectory(staged);
  await writeJournal(disk, staged, kept);
  // Without a marker, the journal can still be salvaged, and is reported as possibly incomplete.
  await disk.remove(journalMarkerPath(folder));
  await disk.syncDirectory(folder);
  await disk.rename(journalPath(staged), journalPath(folder));
  await disk.syncDirectory(folder);
  if (isComplete && frames.every(({ isIntact }) => isIntact))
    await disk.rename(journalMarkerPath(staged), journalMarkerPath(folder));
  await disk.remove(staged);
}

function intactRecord(bytes: Uint8Array): LogRecord | undefined {
  try {
    return openRecord(bytes);
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'DATA_LOSS') return undefined;
    throw error;
  }
}
