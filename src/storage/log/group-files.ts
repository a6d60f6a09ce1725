import { dirname, join } from 'node:path';
import { FlotillaError, type GroupId, logIndex, term } from '../../base/index.ts';
import { EMPTY_LOG_TAIL, logPositionOf } from '../../codecs/index.ts';
import type { NewGroup } from '../../raft-group/index.ts';
import { type Boots, describeOutdated, hardStatePath, JOURNAL_WITNESS } from '../directory/index.ts';
import { isDataLoss, isRemoved, readSlots, type SlotsOnDisk, TwoSlotFile } from '../disk/index.ts';
import { type IndexFileSettings, StoredIndexFolder } from '../index-files/index.ts';
import { type DatabaseSettings, prepareSegment, Segment } from '../segment/index.ts';
import { GroupStore } from './group-store.ts';
import { HardStateFile, type StoredHardState } from './hard-state-file.ts';
import type { JournaledRecords } from './journal-file.ts';
import { LogPurge, type NodePurge } from './log-purge.ts';
import { type Marker, recoverLog } from './log-recovery.ts';
import { recoverRebuild } from './segment-repairs.ts';
import { recoverSwap } from './segment-swap.ts';
import { SegmentedLog } from './segmented-log.ts';
import type { Tombstones } from './tombstones.ts';

/*
 * The files of one Raft group, in `groups/<id>/`:
 *
 *     hard-state   term and vote
 *     marker       the last record that the log is known to contain
 *     segments/    the log
 *     purged       the last erasure that was removed from these files
 *     index/       the event index, which is derived from the log
 */

const UNFINISHED_SUFFIX = '.new';

export interface GroupSettings extends DatabaseSettings {
  readonly indexFiles: IndexFileSettings;
  readonly tombstones: Tombstones;
  /** Absent if the replica is not opened by a node's storage. */
  readonly nodePurge?: NodePurge;
}

/**
 * Reports that a replica's files are an outdated copy. The same copy of the node's directory may also lack newer
 * replicas and tombstones, which cannot be detected, so quarantining only this replica would not be enough.
 */
export class OutdatedReplica extends FlotillaError {
  constructor(corruption: FlotillaError) {
    super('DATA_LOSS', corruption.message, { cause: corruption });
  }
}

/** Returns the temporary path at which a Raft group's directory is created. */
export const unfinishedPathOf = (directory: string): string => `${directory}${UNFINISHED_SUFFIX}`;

export const markerPath = (directory: string): string => join(directory, 'marker');
export const segmentsPath = (directory: string): string => join(directory, 'segments');

/** Whether `name` is a Raft group whose creation was interrupted. It was never used, and is deleted at startup. */
export function isUnfinished(name: string): boolean {
  return name.endsWith(UNFINISHED_SUFFIX) && name !== JOURNAL_WITNESS;
}

/**
 * Creates a Raft group's directory atomically, by building it under a temporary name. `boot` is the current boot
 * number.
 */
export async function createGroupFiles(
  directory: string,
  { membership, replica: newId, ...identity }: NewGroup & { readonly replica?: number | undefined },
  boot: number,
  settings: GroupSettings,
): Promise<void> {
  const { disk, tombstones } = settings;
  const tombstone = tombstones.of(identity.group, identity.incarnation);
  const hardState = tombstone?.hardState ?? { term: term(0), vote: undefined };
  const unfinished = unfinishedPathOf(directory);
  const none = logIndex(0);
  await disk.remove(unfinished);
  await disk.makeDirectory(unfinished);
  await disk.makeDirectory(segmentsPath(unfinished));
  // Write the boot number into the files now, because the node may restart before it opens this Raft group.
  await HardStateFile.create(disk, hardStatePath(unfinished), {
    ...hardState,
    boot,
    markerSequence: 1,
    replica: newId ?? tombstone?.replica,
  });
  const marker: Marker = {
    ...logPositionOf(EMPTY_LOG_TAIL),
    commitIndex: none,
    beginIndex: none,
    lastSequence: 1,
    boot,
  };
  await TwoSlotFile.create(disk, markerPath(unfinished), marker);
  const segment = await Segment.begin(await prepareSegment(segmentsPath(unfinished), 1, settings), {
    ...identity,
    before: EMPTY_LOG_TAIL,
    membership,
    membershipIndex: none,
  });
  // LevelDB keeps using the path that it was opened with, so it must be closed before the rename.
  await segment.retire();
  await disk.syncDirectory(unfinished);
  await disk.rename(unfinished, directory);
  await disk.syncDirectory(dirname(directory));
}

/** Lists `groups/`, and deletes unfinished or partly removed directories that a crash left behind. */
export async function cleanGroupsDirectory({ disk }: GroupSettings, groupsPath: string): Promise<string[]> {
  const names = await disk.list(groupsPath);
  for (const name of names) {
    if (isUnfinished(name) || isRemoved(name)) await disk.remove(join(groupsPath, name));
  }
  return names;
}

/**
 * Returns a description of the problem if the `marker` file is older than the boot recorded in the hard state. Such a
 * marker would let equally old segments pass verification, although more records have been acknowledged since.
 */
export function describeOutdatedMarker(
  marker: SlotsOnDisk<Marker> | undefined,
  { boot, markerSequence }: StoredHardState,
): string | undefined {
  if (marker?.newest === undefined || markerSequence === undefined) return undefined;
  // The offline tools of older releases drop the boot number from the marker without changing the hard state.
  return describeOutdated(marker.newest.boot ?? (marker.sequence < markerSequence ? -1 : boot), boot);
}

/**
 * Returns a description of the problem if the segment headers predate the recovery that gave the log its current
 * incarnation.
 */
export function describeIncarnationMismatch(marker: Marker, incarnation: string): string | undefined {
  if (marker.incarnation === undefined || marker.incarnation === incarnation) return undefined;
  return `an outdated copy: its incarnation is ${incarnation}, but the marker records ${marker.incarnation}`;
}

/**
 * Opens and verifies a Raft group, and appends any `journaled` records that its segments lack. `bootCounter` is the
 * current boot, and `stampedBoot` the last one known to have opened every Raft group. Throws DATA_LOSS if the files do
 * not hold everything that this node has acknowledged.
 */
export async function openGroup(
  directory: string,
  group: GroupId,
  { bootCounter, stampedBoot }: Boots,
  settings: GroupSettings,
  journaled: JournaledRecords = new Map(),
): Promise<GroupStore> {
  const { disk } = settings;
  const segments = segmentsPath(directory);
  const opened: { close(): Promise<void> }[] = [];
  let older: string | undefined;
  try {
    const hardState = await HardStateFile.open(disk, hardStatePath(directory));
    opened.push(hardState);
    older = describeOutdated(hardState.stored.boot, stampedBoot);
    // Check the marker's age before opening it. Opening advances its sequence number, and its content determines which
    // segments are deleted.
    const olderMarker = describeOutdatedMarker(await readSlots<Marker>(disk, markerPath(directory)), hardState.stored);
    if (olderMarker !== undefined) throw new FlotillaError('DATA_LOSS', `${markerPath(directory)} is ${olderMarker}`);
    const marker = await TwoSlotFile.open<Marker>(disk, markerPath(directory));
    opened.push(marker);
    await recoverRebuild(segments, group, disk);
    await recoverSwap(segments, group, marker.current.beginIndex, disk);
    const found = await recoverLog(segments, group, { marker: marker.current, journaled }, settings);
    const log = new SegmentedLog(segments, group, found, settings);
    opened.push(log);
    const { segments: _, lastSequence, ...recovered } = found;
    const { begin, tail, incarnation } = recovered;
    const other = describeIncarnationMismatch(marker.current, incarnation);
    if (other !== undefined) throw new FlotillaError('DATA_LOSS', `${segments} is ${other}`);
    if (tail.term > hardState.current.term)
      throw new FlotillaError(
        'DATA_LOSS',
        `group ${group}: the log has records of term ${tail.term} and the hard state only term ` +
          `${hardState.current.term}: it was rolled back, and this node may have voted since`,
      );
    // The node may have sent a vote that this hard state does not record.
    if (older !== undefined) throw new FlotillaError('DATA_LOSS', `${hardStatePath(directory)} is ${older}`);
    const commitIndex = logIndex(Math.max(begin.index, Math.min(marker.current.commitIndex, tail.index)));
    // LevelDB's recovery has made all recovered records durable, so the marker can advance to the end of the log before
    // anything relies on them.
    const boot = Math.max(bootCounter, hardState.stored.boot);
    const advanced = { ...logPositionOf(tail), commitIndex, beginIndex: begin.index, lastSequence, boot, incarnation };
    if (boot > hardState.stored.boot) {
      // Write both marker slots first, so that neither a crash nor one corrupt slot makes the marker look outdated.
      await marker.writeBoth(advanced);
      await hardState.stamp(boot, marker.sequence);
    } else await marker.writeOlder(advanced);
    const state = (await log.checkpoints.recover(commitIndex)).encode();
    const deletedLog = settings.tombstones.of(group, incarnation)?.lastEntry;
    const { replica } = hardState;
    const optional = { ...(deletedLog && { deletedLog }), ...(replica !== undefined && { replica }) };
    const all = { hardState: hardState.current, commitIndex, state, ...recovered, ...optional };
    const indexFolder = new StoredIndexFolder(join(directory, 'index'), settings.indexFiles);
    const purge = settings.nodePurge && (await LogPurge.open(log, settings.nodePurge));
    const store = new GroupStore({ recovered: all, hardState, marker, log, indexFolder, purge }, settings);
    await store.enterPool();
    return store;
  } catch (error) {
    await Promise.allSettled(opened.map((file) => file.close()));
    throw older !== undefined && isDataLoss(error) ? new OutdatedReplica(error) : error;
  }
}
