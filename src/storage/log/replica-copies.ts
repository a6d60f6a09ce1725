import { dirname, join } from 'node:path';
import { FlotillaError, type GroupId, type LogIndex } from '../../base/index.js';
import { type LogRecord, openRecord } from '../../wire/index.js';
import { type Disk, removeDirectories } from '../disk/index.js';
import { journalMarkerPath, journalPath, removeJournalFiles, writeJournal } from './journal-file.js';
import { readPurgedFile } from './log-purge.js';
import { salvageJournal } from './salvaged-journal.js';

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

/** Deletes the copies of a replica that may hold erased events, and returns their paths. */
export async function deleteReplicaCopies(disk: Disk, groupsPath: string, replica: ErasedReplica): Promise<string[]> {
  const nodePath = dirname(groupsPath);
  const deleted: string[] = [];
  for (const name of (await disk.list(nodePath)).filter((each) => COPY_DIRECTORY.test(each)).sort()) {
    const folder = join(nodePath, name);
    if (await deleteCopyIn(disk, folder, replica)) deleted.push(join(folder, String(replica.group)));
  }
  return deleted;
}

async function deleteCopyIn(disk: Disk, folder: string, replica: ErasedReplica): Promise<boolean> {
  const { group, incarnation, through, isVoter } = replica;
  const own = new RegExp(`^(removed-)*${group}(\\.|$)`);
  const names = await disk.list(folder);
  const entries = names.filter((name) => own.test(name));
  const copy = join(folder, String(group));
  const purged = names.includes(String(group)) ? await readPurgedFile(disk, copy) : undefined;
  if (purged?.incarnation === incarnation && purged.through >= through) return false;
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
  if (![...kept.values()].some((records) => records.length > 0)) return await removeJournalFiles(disk, folder);

  const staged = join(folder, 'journal-purged');
  await disk.remove(staged);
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
