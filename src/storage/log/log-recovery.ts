import { join } from 'node:path';
import { FlotillaError, type GroupId, type LogIndex, present } from '../../base/index.ts';
import { type IndexedMembership, isSamePosition, type LogPosition, type LogTail } from '../../codecs/index.ts';
import type { TermStart } from '../../raft/index.ts';
import type { MachineKinds, RecoveredGroup, StoredMachine } from '../../raft-group/index.ts';
import { type Disk, isRemoved, removeDirectories, rethrowEnvironmentFailure, unlessDataLoss } from '../disk/index.ts';
import {
  type ContentsSummary,
  type DatabaseSettings,
  databasePath,
  readFooter,
  readHeader,
  removeFooter,
  Segment,
  type SegmentHeader,
  segmentName,
  segmentSequenceOf,
} from '../segment/index.ts';
import { type JournaledRecords, journaledAfter } from './journal-file.ts';
import { readAhead } from './read-ahead.ts';

/**
 * Identifies a record that the log is known to contain. It is stored outside the log, because LevelDB may open cleanly
 * with fewer records than were acknowledged, and nothing else would reveal that.
 *
 * The marker is never ahead of the log. It is written without fsync after every log write, so it is exact after a
 * process crash. A power failure may roll it back to its last fsync. Records that are only in the journal are covered
 * by the journal's marker.
 */
export interface Marker extends LogPosition {
  /** The highest index known to be committed. At most `index`. */
  readonly commitIndex: LogIndex;
  /** The log starts after this index. It is 0 until a prefix is deleted. */
  readonly beginIndex: LogIndex;
  /** The highest segment sequence ever used, so that none is reused. */
  readonly lastSequence: number;
  /** The last boot that opened the log. Releases before 0.3.0 drop this field and the next. */
  readonly boot?: number | undefined;
  /** The log's incarnation, which reveals segment headers from before a recovery. */
  readonly incarnation?: string | undefined;
}

/** A log that has been opened and has passed the startup checks. */
export interface RecoveredLog extends Omit<RecoveredGroup, 'hardState' | 'commitIndex' | 'state'> {
  /** Oldest first. The last one is the open segment. */
  readonly segments: readonly Segment[];
  readonly lastSequence: number;
}

/** Information about the end of a log that is stored outside its segments. */
export interface KnownEnd {
  readonly marker: Marker;
  readonly journaled: JournaledRecords;
}

interface FoundSegment {
  readonly directory: string;
  readonly header: SegmentHeader;
}

/**
 * Opens a Raft group's segments. Reads the open segment completely, but only the headers and footers of sealed ones,
 * each of which must continue the previous segment. Throws DATA_LOSS if anything is missing or corrupt, because a
 * replica whose log has a gap or has lost its end must not vote.
 */
export async function recoverLog(
  segmentsPath: string,
  group: GroupId,
  known: KnownEnd,
  settings: DatabaseSettings,
): Promise<RecoveredLog> {
  const { disk } = settings;
  const { marker } = known;
  const found = await findSegments(disk, segmentsPath, group, marker.beginIndex);
  const oldest = present(found.segments[0], 'a log must have at least one segment');
  // Reject an unknown machine kind before anything is opened.
  machineOf(settings.machines, oldest.header);
  const { before: begin, incarnation, machine, membership, membershipIndex } = oldest.header;
  if (begin.index !== marker.beginIndex) {
    throw new FlotillaError(
      'DATA_LOSS',
      `group ${group}: the log begins after record ${begin.index} instead of record ${marker.beginIndex}: ` +
        `${oldest.directory} is not its first segment`,
    );
  }
  const segments: Segment[] = [];
  const termStarts: TermStart[] = [];
  const memberships: IndexedMembership[] = [{ index: membershipIndex, membership }];
  let tail = begin;
  const footers = await readAhead(found.segments, async ({ directory }) => {
    const footer = await unlessDataLoss(readFooter(disk, directory));
    // Landmarks are most of a footer, and are read again when a search needs them.
    return footer && { ...footer, landmarks: [] };
  });
  try {
    for (const [position, each] of found.segments.entries()) {
      requireContinuation(tail, each, oldest.header);
      const { segment, summary } = await openSegment(
        each,
        footers[position],
        found.segments[position + 1],
        known,
        settings,
      );
      segments.push(segment);
      termStarts.push(...summary.termStarts);
      memberships.push(...summary.memberships);
      tail = summary.tail;
    }
    await requireMarked(marker, begin, segments, group, segmentsPath);
  } catch (error) {
    await Promise.allSettled(segments.map((segment) => segment.retire()));
    throw error;
  }
  return {
    segments,
    incarnation,
    machine,
    begin,
    tail,
    termStarts,
    memberships,
    lastSequence: Math.max(found.lastSequence, marker.lastSequence),
  };
}

async function findSegments(
  disk: Disk,
  segmentsPath: string,
  group: GroupId,
  beginIndex: LogIndex,
): Promise<{ segments: FoundSegment[]; lastSequence: number }> {
  const names = await namesIn(disk, segmentsPath);
  for (const name of names.filter(isRemoved)) await disk.remove(join(segmentsPath, name));
  const sequences = names.flatMap((name) => segmentSequenceOf(name) ?? []).sort((a, b) => a - b);
  const directoryOf = (sequence: number): string => join(segmentsPath, segmentName(sequence));
  const headers = await readAhead(sequences, (sequence) => readHeader(disk, directoryOf(sequence), group, sequence));
  const found: FoundSegment[] = [];
  for (const [position, sequence] of sequences.entries()) {
    const directory = directoryOf(sequence);
    const header = headers[position];
    if (header !== undefined) found.push({ directory, header });
    // A segment that is opened in advance has no header until just before its first record.
    else if (position === sequences.length - 1 && (await disk.databaseIsEmpty(databasePath(directory))))
      await removeDirectories(disk, directory);
    else throw new FlotillaError('DATA_LOSS', `group ${group}: ${directory} holds records and its header is missing`);
  }
  if (found.length === 0)
    throw new FlotillaError('DATA_LOSS', `group ${group}: ${segmentsPath} holds no segment of its log`);
  // Segments before the marker's log start remain if a crash interrupted their deletion.
  const first = Math.max(
    0,
    found.findIndex(({ header }) => header.before.index === beginIndex),
  );
  for (const { directory } of found.slice(0, first)) await removeDirectories(disk, directory);
  return { segments: found.slice(first), lastSequence: sequences.at(-1) ?? 0 };
}

async function namesIn(disk: Disk, path: string): Promise<string[]> {
  try {
    return await disk.list(path);
  } catch (error) {
    rethrowEnvironmentFailure(error);
    throw new FlotillaError('DATA_LOSS', `${path} can't be read: the log is missing`, { cause: error });
  }
}

function requireContinuation(tail: LogTail, { directory, header }: FoundSegment, oldest: SegmentHeader): void {
  const { before } = header;
  const continues = isSamePosition(tail, before) && before.nextCounter === tail.nextCounter;
  if (continues && header.incarnation === oldest.incarnation && header.machine === oldest.machine) return;
  throw new FlotillaError(
    'DATA_LOSS',
    `group ${header.group}: ${directory} begins after record ${before.index} and the segment before it ends ` +
      `with record ${tail.index}, or their histories differ: a segment is missing or was changed`,
  );
}

/**
 * Opens a segment. For a sealed one, uses only the footer, unless that is missing after a crash or corrupt. It is then
 * rebuilt from the records.
 *
 * The last segment has a footer after a crash between sealing it and starting the next, or during a truncation. The
 * record that the footer names must exist. The footer is then removed, because the segment is about to be written to.
 */
async function openSegment(
  { directory, header }: FoundSegment,
  footer: ContentsSummary | undefined,
  next: FoundSegment | undefined,
  { marker, journaled }: KnownEnd,
  settings: DatabaseSettings,
): Promise<{ segment: Segment; summary: ContentsSummary }> {
  const isYoungest = next === undefined;
  if (footer !== undefined && !isYoungest)
    return { segment: Segment.existing(directory, header, settings, footer), summary: footer };
  const segment = Segment.existing(directory, header, settings);
  try {
    let atMarker: LogPosition | undefined;
    let atFooter: LogPosition | undefined;
    const knownEnd = next?.header.before.index ?? Math.max(marker.index, footer?.tail.index ?? 0);
    await segment.scan(knownEnd, (record) => {
      if (record.index === marker.index) atMarker = record;
      if (record.index === footer?.tail.index) atFooter = record;
    });
    const { summary, tail } = segment;
    if (isYoungest) {
      if (footer !== undefined && footer.tail.index > header.before.index && !isSamePosition(footer.tail, atFooter))
        throw lost(header.group, directory, tail, footer.tail, 'its footer');
      if (marker.index > header.before.index && !isSamePosition(marker, atMarker))
        throw lost(header.group, directory, tail, marker, 'the marker');
      await removeFooter(settings.disk, directory);
      const lacking = journaledAfter(tail, header.group, journaled);
      if (lacking.length > 0) await segment.write(tail, lacking);
    } else {
      await segment.seal();
      await segment.settle();
    }
    return { segment, summary };
  } catch (error) {
    await segment.retire();
    throw error;
  }
}

/**
 * Verifies the record that the marker names if it is in a sealed segment. That happens after a crash during a
 * truncation, or if the marker's newer slot is corrupt.
 */
async function requireMarked(
  marker: Marker,
  begin: LogTail,
  segments: readonly Segment[],
  group: GroupId,
  path: string,
): Promise<void> {
  const youngest = present(segments.at(-1), 'a log must have at least one segment');
  if (marker.index > youngest.before.index || marker.index <= begin.index) return;
  const segment = present(
    segments.findLast(({ before }) => before.index < marker.index),
    'no segment contains the marker index',
  );
  const place =
    marker.index === segment.tail.index ? segment.tail : (await segment.read(marker.index, marker.index, 1))[0];
  if (!isSamePosition(marker, place)) throw lost(group, path, youngest.tail, marker, 'the marker');
}

function lost(group: GroupId, directory: string, tail: LogTail, place: LogPosition, source: string): FlotillaError {
  const what =
    tail.index < place.index ? `ends with record ${tail.index}` : `contains a different record ${place.index}`;
  return new FlotillaError(
    'DATA_LOSS',
    `group ${group}: the log in ${directory} ${what}, but ${source} says that it held record ${place.index} of ` +
      `term ${place.term}`,
  );
}

/** Returns a Raft group's state machine. Throws UPGRADE_NEEDED if this release does not know its kind. */
export function machineOf(
  machines: MachineKinds,
  { group, machine }: Pick<SegmentHeader, 'group' | 'machine'>,
): StoredMachine {
  const kind = Object.hasOwn(machines, machine) ? machines[machine] : undefined;
  if (kind !== undefined) return kind;
  throw new FlotillaError(
    'UPGRADE_NEEDED',
    `group ${group} runs a state machine of the kind ${JSON.stringify(machine)}, which this version does not know: ` +
      'start this node with a newer version of Flotilla',
  );
}
