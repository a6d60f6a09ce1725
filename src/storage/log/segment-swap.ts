import { dirname, join } from 'node:path';
import { FlotillaError, type GroupId, type LogIndex } from '../../base/index.js';
import type { Checkpoint, LogRecord } from '../../wire/index.js';
import { type Disk, isRemoved, removeDirectories } from '../disk/index.js';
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
} from '../segment/index.js';

/*
 * A snapshot takes the place of a whole log in three steps, so that a crash at
 * any point leaves the old log or the new one:
 *
 * 1. the new log, an empty segment that builds on the snapshot, is made durable
 *    beside the old one, as `segments-staged/`;
 * 2. the marker says, durably and in both slots, that the log begins there;
 * 3. the old segments go, and the new ones get their name.
 *
 * A start that finds a staged log goes on with step 3 where the marker speaks of
 * that log, and else removes it.
 */

export const stagedPath = (segmentsPath: string): string => join(dirname(segmentsPath), 'segments-staged');

interface StagedLog {
  readonly sequence: number;
  readonly checkpoint: Checkpoint;
  /** The records after the checkpoint, if the log is being rewritten. */
  readonly records?: readonly LogRecord[];
}

/** Step 1. */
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
  await writeCheckpoint(disk, segment, checkpoint.state);
  if (records.length > 0) await segment.write(checkpoint.before, records);
  // LevelDB keeps the path that it was opened with: it must not be open while the directory gets its name.
  await segment.retire();
  await disk.syncDirectory(dirname(segmentsPath));
  return segment.header;
}

/** Step 3. Nothing of the old segments may be open. */
export async function swapSegments(segmentsPath: string, disk: Disk): Promise<void> {
  const parent = dirname(segmentsPath);
  const names = await disk.list(parent);
  if (names.includes('segments')) await removeDirectories(disk, segmentsPath);
  await disk.rename(stagedPath(segmentsPath), segmentsPath);
  await disk.syncDirectory(parent);
}

/** Finishes or undoes what a crash interrupted. `beginIndex`: where the log begins, by the marker. */
export async function recoverSwap(
  segmentsPath: string,
  group: GroupId,
  beginIndex: LogIndex,
  disk: Disk,
): Promise<void> {
  const parent = dirname(segmentsPath);
  const names = await disk.list(parent);
  for (const name of names.filter(isRemoved)) await disk.remove(join(parent, name));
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

/** Whether the staged log is complete, is the one that the marker names, and has not been installed before. */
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
  // An old copy of the staged log starts at the same record as the log that grew from it.
  const hasSegments = (await disk.list(dirname(segmentsPath))).includes('segments');
  return !hasSegments || (await sequencesIn(segmentsPath)).every((each) => each < sequence);
}
