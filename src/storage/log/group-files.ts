import { dirname, join } from 'node:path';
import { FlotillaError, type GroupId, logIndex, term } from '../../base/index.js';
import type { NewGroup } from '../../raft-group/index.js';
import { EMPTY_LOG_TAIL, placeOf } from '../../wire/index.js';
import { type Boots, hardStatePath, olderCopyOf } from '../directory/index.js';
import { isDamage, isRemoved, readSlots, type SlotsOnDisk, TwoSlotFile } from '../disk/index.js';
import { type IndexFileSettings, StoredIndexFolder } from '../index-files/index.js';
import { type DatabaseSettings, prepareSegment, Segment } from '../segment/index.js';
import { GroupStore } from './group-store.js';
import { HardStateFile, type StoredHardState } from './hard-state-file.js';
import { JOURNAL_WITNESS, type JournaledRecords } from './journal-file.js';
import { type Marker, recoverLog } from './log-recovery.js';
import { recoverRebuild } from './segment-repairs.js';
import { recoverSwap } from './segment-swap.js';
import { SegmentedLog } from './segmented-log.js';
import type { Tombstones } from './tombstones.js';

/*
 * What a node keeps of one group, in `groups/<id>/`:
 *
 *     hard-state   term and vote
 *     marker       what the log is known to hold
 *     segments/    the log
 *     index/       the event index, which is derived from the log
 */

const UNFINISHED_SUFFIX = '.new';

export interface GroupSettings extends DatabaseSettings {
  readonly indexFiles: IndexFileSettings;
  readonly tombstones: Tombstones;
}

/**
 * A replica comes from an older copy. The same copy may lack newer replicas and tombstones without a trace, so
 * quarantining this replica would not be enough.
 */
export class OutdatedReplica extends FlotillaError {
  constructor(damage: FlotillaError) {
    super('DATA_LOSS', damage.message, { cause: damage });
  }
}

/** Where a group is made. */
export const unfinishedPathOf = (directory: string): string => `${directory}${UNFINISHED_SUFFIX}`;

export const markerPath = (directory: string): string => join(directory, 'marker');
export const segmentsPath = (directory: string): string => join(directory, 'segments');

/** A group that was being made when the node ended: never used, and deleted at start. */
export function isUnfinished(name: string): boolean {
  return name.endsWith(UNFINISHED_SUFFIX) && name !== JOURNAL_WITNESS;
}

/** Builds a group under another name and renames it: it is there whole, or not at all. `boot`: this start's number. */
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
  // The next start may find the group before this one has opened it.
  await HardStateFile.create(disk, hardStatePath(unfinished), {
    ...hardState,
    boot,
    markerSequence: 1,
    replica: newId ?? tombstone?.replica,
  });
  const marker: Marker = { ...placeOf(EMPTY_LOG_TAIL), commitIndex: none, beginIndex: none, lastSequence: 1, boot };
  await TwoSlotFile.create(disk, markerPath(unfinished), marker);
  const segment = await Segment.begin(await prepareSegment(segmentsPath(unfinished), 1, settings), {
    ...identity,
    before: EMPTY_LOG_TAIL,
    membership,
    membershipIndex: none,
  });
  // LevelDB keeps the path that it was opened with: it must not be open while the directory gets its name.
  await segment.retire();
  await disk.syncDirectory(unfinished);
  await disk.rename(unfinished, directory);
  await disk.syncDirectory(dirname(directory));
}

/** The names in the folder of a node's groups. What a crash left of unfinished or removed ones is deleted. */
export async function tidyGroupsFolder({ disk }: GroupSettings, groupsPath: string): Promise<string[]> {
  const names = await disk.list(groupsPath);
  for (const name of names) {
    if (isUnfinished(name) || isRemoved(name)) await disk.remove(join(groupsPath, name));
  }
  return names;
}

/**
 * Describes a marker that predates the start recorded in its hard state. Such a marker would vouch for segments of the
 * same age, although records were acknowledged since.
 */
export function olderMarkerOf(
  marker: SlotsOnDisk<Marker> | undefined,
  { boot, markerSequence }: StoredHardState,
): string | undefined {
  if (marker?.newest === undefined || markerSequence === undefined) return undefined;
  // The offline tools of older releases drop the marker's stamp without changing the hard state.
  return olderCopyOf(marker.newest.boot ?? (marker.sequence < markerSequence ? -1 : boot), boot);
}

/** Describes segment headers that predate the recovery which gave the log its current incarnation. */
export function otherIncarnationOf(marker: Marker, incarnation: string): string | undefined {
  if (marker.incarnation === undefined || marker.incarnation === incarnation) return undefined;
  return `an outdated copy: its incarnation is ${incarnation}, but the marker records ${marker.incarnation}`;
}

/**
 * Opens and verifies one group. Throws DATA_LOSS where it is not what this node has acknowledged. Told of this start,
 * and the last one that is known to have opened every group. What it lacks of `journaled` is appended.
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
    older = olderCopyOf(hardState.stored.boot, stampedBoot);
    // Before the marker is opened, which advances its sequence, and before it decides which segments to delete.
    const olderMarker = olderMarkerOf(await readSlots<Marker>(disk, markerPath(directory)), hardState.stored);
    if (olderMarker !== undefined) throw new FlotillaError('DATA_LOSS', `${markerPath(directory)} is ${olderMarker}`);
    const marker = await TwoSlotFile.open<Marker>(disk, markerPath(directory));
    opened.push(marker);
    await recoverRebuild(segments, disk);
    await recoverSwap(segments, group, marker.current.beginIndex, disk);
    const found = await recoverLog(segments, group, { marker: marker.current, journaled }, settings);
    const log = new SegmentedLog(segments, group, found, settings);
    opened.push(log);
    const { segments: _, lastSequence, ...recovered } = found;
    const { begin, tail, incarnation } = recovered;
    const other = otherIncarnationOf(marker.current, incarnation);
    if (other !== undefined) throw new FlotillaError('DATA_LOSS', `${segments} is ${other}`);
    if (tail.term > hardState.current.term)
      throw new FlotillaError(
        'DATA_LOSS',
        `group ${group}: the log has records of term ${tail.term} and the hard state only term ` +
          `${hardState.current.term}: it was rolled back, and this node may have voted since`,
      );
    // Another vote than the one that it knows of may have left.
    if (older !== undefined) throw new FlotillaError('DATA_LOSS', `${hardStatePath(directory)} is ${older}`);
    const commitIndex = logIndex(Math.max(begin.index, Math.min(marker.current.commitIndex, tail.index)));
    // What LevelDB recovered it has also made durable, so the marker may vouch for all of it before anyone relies on
    // it.
    const boot = Math.max(bootCounter, hardState.stored.boot);
    const advanced = { ...placeOf(tail), commitIndex, beginIndex: begin.index, lastSequence, boot, incarnation };
    if (boot > hardState.stored.boot) {
      // Both slots come first, so that neither a crash nor one corrupt slot makes the marker look outdated.
      await marker.writeBoth(advanced);
      await hardState.stamp(boot, marker.sequence);
    } else await marker.writeOlder(advanced);
    const state = (await log.checkpoints.recover(commitIndex)).encode();
    const deletedLog = settings.tombstones.of(group, incarnation)?.lastEntry;
    const { replica } = hardState;
    const optional = { ...(deletedLog && { deletedLog }), ...(replica !== undefined && { replica }) };
    const all = { hardState: hardState.current, commitIndex, state, ...recovered, ...optional };
    const indexFolder = new StoredIndexFolder(join(directory, 'index'), settings.indexFiles);
    const store = new GroupStore({ recovered: all, hardState, marker, log, indexFolder }, settings);
    await store.enterPool();
    return store;
  } catch (error) {
    await Promise.allSettled(opened.map((file) => file.close()));
    throw older !== undefined && isDamage(error) ? new OutdatedReplica(error) : error;
  }
}
