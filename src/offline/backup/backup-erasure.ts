import { join, resolve } from 'node:path';
import {
  type BackupFile,
  BackupFolder,
  backupsIn,
  CHECKPOINT,
  lockBackupFolder,
  recordsFileName,
  tailOf,
} from '../../backup/directory/index.js';
import { mayHoldErased, purgeCheckpoint, purgingChunk } from '../../backup/index.js';
import { CounterSet, finish, invalidArgument, logIndex } from '../../base/index.js';
import { checkSelection, DEFAULT_STREAM, optionOfType, type TermChecks } from '../../event/index.js';
import { type Erased, type ExportedErasure, listedCounters } from '../../machine/stream/index.js';
import { isObjectUrl, openObjectStore, readBackupKey } from '../../objects/index.js';
import { FEATURES } from '../../operations/index.js';
import { guardedFor, replaceFile } from '../../storage/disk/index.js';
import { countBlanks, ErasureMatcher } from '../../stream/index.js';
import {
  compileErasureSelector,
  ERASURE_CHECKS,
  type ErasureTerms,
  encodeCheckpoint,
  type LogRecord,
  requireAtMost,
  sha256Hex,
} from '../../wire/index.js';
import { erasedBy } from '../erased-data.js';
import { InheritedErasures } from '../inherited-erasures.js';
import { lastShared, lineageOf, predecessorsOf, sharedRecords } from './backup-lineage.js';
import { readLinks, ScheduleSearch, selectErased } from './backup-selection.js';
import { eraseInBucket } from './bucket-erasure.js';

type Removal = Omit<Erased, 'through'>;

/**
 * The erasures that a backup has copied but not applied to its files, because a run was interrupted. If `onUnreadable`
 * returns, that file is skipped.
 */
export async function pendingErasures(
  folder: BackupFolder,
  onUnreadable?: (error: unknown) => undefined,
): Promise<Erased | undefined> {
  const { erasureIndex = 0, purgedThrough = 0 } = folder.requireManifest();
  return erasureIndex <= purgedThrough ? undefined : await erasedBy(recordsAfter(folder, purgedThrough, onUnreadable));
}

/** All erasures that a backup has copied, as a list, and the `recurring` records that they cover in a predecessor. */
export async function listedErasures(
  folder: BackupFolder,
  predecessor: BackupFolder,
  onUnreadable: (error: unknown) => undefined,
): Promise<{ readonly list: readonly ExportedErasure[]; readonly recurring: CounterSet }> {
  const list: ExportedErasure[] = [];
  const recurring: CounterSet[] = [];
  for (const part of [...(await folder.earlierParts()), folder]) {
    if (part.requireManifest().erasureIndex === undefined) continue;
    const erased = await erasedBy(recordsAfter(part, 0, onUnreadable));
    if (erased === undefined) continue;
    list.push({ ...lineageOf(part), ranges: [...erased.counters.ranges()] });
    recurring.push(sharedRecords(predecessor, part, erased.recurring));
  }
  return { list, recurring: CounterSet.union(recurring) };
}

async function* recordsAfter(
  folder: BackupFolder,
  after: number,
  onUnreadable?: (error: unknown) => undefined,
): AsyncGenerator<LogRecord, void, undefined> {
  const { begin, files } = folder.requireManifest();
  for (const [at, file] of files.entries()) {
    if (file.tail.index <= after) continue;
    for (const record of (await folder.readRecords(file, files[at - 1]?.tail ?? begin).catch(onUnreadable)) ?? [])
      if (record.index > after) yield record;
  }
}

/** Applies the erasures that a locked backup has copied to its older files. Returns the number of events removed. */
export async function purgeBackup(folder: BackupFolder): Promise<number> {
  const erased = await pendingErasures(folder);
  if (erased === undefined) return 0;
  const removed = await rewriteParts(folder, erased);
  for (const each of await predecessorsOf(folder)) {
    const shared = listedCounters(lineageOf(each), [{ ...lineageOf(folder), ranges: [...erased.counters.ranges()] }]);
    const recurring = sharedRecords(each, folder, erased.recurring);
    if (shared.size + recurring.size === 0) continue;
    await removeFromPredecessor(each, { counters: await withCopies(each, shared), recurring });
  }
  await folder.writeManifest({ ...folder.requireManifest(), purgedThrough: erased.through });
  return removed;
}

/** A replaced stream can have parked and due copies that its successor never had. */
async function withCopies(folder: BackupFolder, counters: CounterSet): Promise<CounterSet> {
  const erasures = new InheritedErasures(counters, logIndex(0));
  for (const part of [...(await folder.earlierParts()), folder])
    for await (const record of recordsAfter(part, 0)) erasures.observe(record);
  return CounterSet.union([counters, erasures.foundCopies]);
}

async function removeFromPredecessor({ path }: BackupFolder, removal: Removal): Promise<void> {
  const release = await lockBackupFolder(path);
  try {
    const folder = await BackupFolder.open(path);
    await purgeBackup(folder);
    await removeEvents(folder, removal);
  } finally {
    await release();
  }
}

/** Removes events for which a locked backup has no erasure record. */
async function removeEvents(folder: BackupFolder, removal: Removal): Promise<void> {
  await rewriteParts(folder, { through: logIndex(tailOf(folder.requireManifest()).index + 1), ...removal });
}

/** Also rewrites the backups that this one continues after a gap. */
async function rewriteParts(folder: BackupFolder, erased: Erased): Promise<number> {
  let removed = 0;
  for (const { path } of await folder.earlierParts()) {
    const release = await lockBackupFolder(path);
    try {
      const part = await BackupFolder.open(path);
      const own = (await pendingErasures(part))?.counters ?? CounterSet.EMPTY;
      removed += await rewriteFiles(part, { ...erased, counters: CounterSet.union([erased.counters, own]) });
    } finally {
      await release();
    }
  }
  return removed + (await rewriteFiles(folder, erased));
}

/**
 * Returns the number of events removed. Each replacement gets a new name and is listed before the old file is deleted,
 * so the backup is always valid.
 */
async function rewriteFiles(folder: BackupFolder, erased: Erased): Promise<number> {
  const { begin, files, retired = [] } = folder.requireManifest();
  if (retired.length > 0) await folder.writeManifest({ ...folder.requireManifest(), retired: [] });
  const write = async (stem: string, content: Uint8Array): Promise<BackupFile> => {
    const sha256 = sha256Hex(content);
    const name = `${stem}-${sha256.slice(0, 16)}`;
    await replaceFile(folder.disk, join(folder.path, name), content);
    return { name, bytes: content.byteLength, sha256 };
  };
  const original = await folder.readCheckpoint();
  const checkpoint = purgeCheckpoint(original, erased);
  if (checkpoint !== original)
    await folder.writeManifest({
      ...guardedFor(folder.requireManifest(), FEATURES.erasure.version),
      checkpoint: await write(CHECKPOINT, encodeCheckpoint(checkpoint)),
    });

  let removed = 0;
  for (const [at, file] of files.entries()) {
    const { tail } = file;
    const before = files[at - 1]?.tail ?? begin;
    if (!mayHoldErased({ before, tail }, erased, folder.requireManifest())) continue;
    const records = await folder.readRecords(file, before);
    const purged = finish(purgingChunk(records, erased));
    if (purged === undefined) continue;
    for (const [position, record] of records.entries()) {
      const result = purged[position] ?? record;
      if (result !== record) removed += countBlanks(result) - countBlanks(record);
    }
    const stored = await write(
      recordsFileName(before.index + 1, tail.index),
      Buffer.concat(purged.map(({ bytes }) => bytes)),
    );
    const manifest = guardedFor(folder.requireManifest(), FEATURES.erasure.version);
    await folder.writeManifest({ ...manifest, files: manifest.files.with(at, { tail, ...stored }) });
    await folder.removeLeftovers();
  }
  await folder.removeLeftovers();
  await folder.disk.syncDirectory(folder.path);
  return removed;
}

export interface BackupErasureOptions extends ErasureTerms {
  /** The backup of one stream or of a whole cluster, or the URL of a continuous backup. */
  readonly directory: string;
  /** Required in a backup of all streams, unless it is `default`. */
  readonly stream?: string | undefined;
  /** Only count the events. */
  readonly dryRun?: boolean | undefined;
  /** If more events match, not counting their copies, the call erases nothing and rejects with CONDITION_FAILED. */
  readonly maxEvents?: number | undefined;
  /** For a URL: the backup key, or the path of its file. */
  readonly backupKey?: string | undefined;
  /** For a URL: the id of the history, if there are several. */
  readonly history?: string | undefined;
  /** For a URL: delete the events now. By default, the cluster does that after its `--backup-purge-delay`. */
  readonly purgeNow?: boolean | undefined;
}

const OPTION_CHECKS: TermChecks<BackupErasureOptions> = {
  directory: optionOfType('string'),
  backupKey: optionOfType('string'),
  history: optionOfType('string'),
  purgeNow: optionOfType('boolean'),
  ...ERASURE_CHECKS,
};

/**
 * Erases events and their copies from a backup, without contacting a cluster. If it is interrupted, run it again.
 *
 * @example
 * const { events } = await eraseInBackup({ directory: '/backups/default', filter: { tags: ['customer:7'] } });
 */
export async function eraseInBackup(
  options: BackupErasureOptions,
): Promise<{ readonly events: number; readonly copies: number }> {
  checkSelection(options, OPTION_CHECKS, 'options', '');
  if (!options.directory) throw invalidArgument('directory: specify the path of a backup');
  const selector = compileErasureSelector(options);
  const { directory, backupKey, stream = DEFAULT_STREAM } = options;
  if (isObjectUrl(directory)) {
    const key = backupKey === undefined ? undefined : readBackupKey(backupKey);
    return await eraseInBucket(openObjectStore(directory, { key }), selector, { ...options, stream });
  }
  if (options.history !== undefined)
    throw invalidArgument('history: only the URL of a continuous backup has histories');
  const path = await backupOf(resolve(options.directory), options.stream);
  const release = await lockBackupFolder(path);
  try {
    const folder = await BackupFolder.open(path);
    if (options.dryRun !== true) await purgeBackup(folder);
    const counts = { events: 0, copies: 0 };
    const found: ExportedErasure[] = [];
    const search = async (each: BackupFolder): Promise<Removal> => {
      const last = tailOf(each.requireManifest()).nextCounter - 1;
      // An id identifies the same event only in the part that two streams share.
      const matcher = new ErasureMatcher(selector, selector.ids ? Math.min(last, lastShared(each, folder)) : last);
      const counted = listedCounters(lineageOf(each), found);
      const sets: CounterSet[] = [];
      const parts = [...(await each.earlierParts()), each];
      for (const part of parts) if (part.requireManifest().links) await readLinks(part.records(), matcher);
      const schedules = new ScheduleSearch(selector);
      for (const part of parts) {
        const records = schedules.through(await part.readCheckpoint(), part.records());
        sets.push(await selectErased(records, matcher, counts, counted));
      }
      const recurring = schedules.found;
      counts.copies += recurring.size;
      const counters = CounterSet.union(sets);
      found.push({ ...lineageOf(each), ranges: [...counters.ranges()] });
      return { counters, recurring };
    };
    const own = await search(folder);
    const replaced = new Map<BackupFolder, Removal>();
    for (const each of await predecessorsOf(folder)) replaced.set(each, await search(each));
    requireAtMost(options.maxEvents, counts.events);
    if (options.dryRun === true) return counts;
    await removeEvents(folder, own);
    for (const [each, removal] of replaced) await removeFromPredecessor(each, removal);
    return counts;
  } finally {
    await release();
  }
}

async function backupOf(directory: string, stream: string | undefined): Promise<string> {
  const all = await backupsIn(directory);
  const wanted = (stream ?? DEFAULT_STREAM).toLowerCase();
  for (const { path } of all ?? [{ path: directory }]) {
    const manifest = (await BackupFolder.open(path)).requireManifest();
    if (manifest.stream.toLowerCase() === wanted || (all === undefined && stream === undefined)) return path;
  }
  throw invalidArgument(`${directory} has no backup of stream ${stream ?? DEFAULT_STREAM}`);
}
