import { dirname, join } from 'node:path';
import { FlotillaError, type GroupId, type LogIndex } from '../../base/index.ts';
import type { Checkpoint, LogRecord } from '../../codecs/index.ts';
import { type Disk, isRemoved, removeDirectories } from '../disk/index.ts';
import {
  type DatabaseSettings,
  originOf,
  prepareSegment,
  readHeader,
  Segment,
  type SegmentHeader,
  segmentName,
  segmentSequenceOf,
  writeCheckpoint,
} from '../segment/index.ts';
import { COPIED, removeCopied } from './staged-copy.ts';

/*
 * A snapshot replaces the whole log in three steps, so that a crash at any point leaves either the old or the new log:
 *
 * 1. Durably create the new log, an empty segment that starts at the snapshot, in `segments-staged/`.
 * 2. Durably write the new start of the log to both marker slots.
 * 3. Remove the old segments and rename the staged directory.
 *
 * If startup finds a staged log that matches the marker, it continues with step 3. Otherwise it deletes the staged log.
 */

export const stagedPath = (segmentsPath: string): string => join(dirname(segmentsPath), 'segments-staged');

interface StagedLog {
  readonly sequence: number;
  readonly checkpoint: Checkpoint;
  /** The records after the checkpoint, if the log is being rewritten. */
  readonly records?: readonly LogRecord[];
}

/** Creates the new log in `segments-staged/` (step 1 at the top of this file). */
export async function stageSegments(
  segmentsPath: string,
  { group, machine }: Pick<SegmentHeader, 'group' | 'machine'>,
  { sequence, checkpoint, records = [] }: StagedLog,
  settings: DatabaseSettings,
): Promise<SegmentHeader> {
  const { disk } = settings;
  const staged = stagedPath(segmentsPath);
  await disk.remove(staged);
  await disk.makeDirectory(staged);
  const segment = await Segment.begin(await prepareSegment(staged, sequence, settings), {
    group,
    machine,
    ...originOf(checkpoint),
  });
  try {
    await writeCheckpoint(disk, segment, checkpoint.state);
    if (records.length > 0) await segment.write(checkpoint.before, records);
  } finally {
    // LevelDB keeps using the path that it was opened with, so it must be closed before the rename or removal.
    await segment.retire();
  }
  await disk.syncDirectory(dirname(segmentsPath));
  return segment.header;
}

/** Replaces the old segments with the staged log (step 3 at the top of this file). The old segments must be closed. */
export async function swapSegments(segmentsPath: string, disk: Disk): Promise<void> {
  const parent = dirname(segmentsPath);
  const names = await disk.list(parent);
  if (names.includes('segments')) await removeDirectories(disk, segmentsPath);
  await disk.rename(stagedPath(segmentsPath), segmentsPath);
  await disk.syncDirectory(parent);
}

/**
 * Completes or rolls back a swap that a crash interrupted, and deletes an unfinished copy. `beginIndex` is the start of
 * the log according to the marker.
 */
export async function recoverSwap(
  segmentsPath: string,
  group: GroupId,
  beginIndex: LogIndex,
  disk: Disk,
): Promise<void> {
  const parent = dirname(segmentsPath);
  const names = await disk.list(parent);
  for (const name of names.filter(isRemoved)) await disk.remove(join(parent, name));
  if (names.includes(COPIED)) await removeCopied(segmentsPath, disk);
  if (!names.includes('segments-staged')) return;
  const staged = stagedPath(segmentsPath);
  if (await isStagedLogCurrent(segmentsPath, group, beginIndex, disk)) {
    await swapSegments(segmentsPath, disk);
  } else if (names.includes('segments')) {
    await disk.remove(staged);
  } else {
    throw new FlotillaError(
      'DATA_LOSS',
      `group ${group}: ${segmentsPath} is missing, and ${staged} does not match the marker`,
    );
  }
}

/** Whether the staged log is complete, matches the marker and has not been installed before. */
export async function isStagedLogCurrent(
  segmentsPath: string,
  group: GroupId,
  beginIndex: LogIndex,
  disk: Disk,
): Promise<boolean> {
  const staged = stagedPath(segmentsPath);
  const sequencesIn = async (path: string): Promise<number[]> =>
    (await disk.list(path)).flatMap((name) => segmentSequenceOf(name) ?? []);
  const [sequence] = await sequencesIn(staged);
  if (sequence === undefined) return false;
  const header = await readHeader(disk, join(staged, segmentName(sequence)), group, sequence);
  if (header?.before.index !== beginIndex) return false;
  // An outdated copy of the staged log starts at the same record as the installed log, so compare sequences too.
  const hasSegments = (await disk.list(dirname(segmentsPath))).includes('segments');
  return !hasSegments || (await sequencesIn(segmentsPath)).every((each) => each < sequence);
}
