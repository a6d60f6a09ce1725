import { join } from 'node:path';
import type { GroupId, LogIndex } from '../../base/index.ts';
import { describeOutdated, hardStatePath } from '../../storage/directory/index.ts';
import {
  type Disk,
  listIfPresent,
  readSlots,
  rethrowEnvironmentFailure,
  type SlotsOnDisk,
} from '../../storage/disk/index.ts';
import {
  describeOutdatedMarker,
  isStagedLogCurrent,
  type Marker,
  markerPath,
  type StoredHardState,
  segmentsPath,
  stagedPath,
} from '../../storage/log/index.ts';
import {
  type ContentsSummary,
  checkpointPath,
  databasePath,
  readCheckpoint,
  readFooter,
  readHeader,
  type SegmentHeader,
  segmentSequenceOf,
} from '../../storage/segment/index.ts';

/** The result of reading a file: its content, or that it is missing or corrupt. */
export type Found<Content> =
  | { readonly kind: 'sound'; readonly content: Content }
  | { readonly kind: 'missing' }
  | { readonly kind: 'damaged'; readonly why: unknown };

/** The result of reading a two-slot file. */
export interface FoundSlots<Content> {
  readonly path: string;
  readonly newest: Found<Content>;
  readonly damagedSlots: readonly number[];
}

export interface FoundSegment {
  readonly sequence: number;
  readonly directory: string;
  /** Missing if the segment was created in advance and is empty. */
  readonly header: Found<SegmentHeader>;
  /** Missing if the segment is open. */
  readonly footer: Found<ContentsSummary>;
  /**
   * Missing in the segment that starts at record 1, or if it was not due yet or was thinned. Required in the first
   * segment of a truncated log.
   */
  readonly checkpoint: Found<true>;
  /** Whether the log starts with this segment, according to the marker. */
  readonly isFirst: boolean;
  /** Whether the segment's database is empty, judging by its files. */
  readonly isEmpty: boolean;
}

/** The metadata files of one Raft group as found on disk. The databases have not been read. */
export interface GroupView {
  readonly group: GroupId;
  readonly path: string;
  readonly hardState: FoundSlots<StoredHardState>;
  /** Describes the problem if the files are valid but outdated. */
  readonly older: string | undefined;
  readonly marker: FoundSlots<Marker>;
  /** Undefined if the directory is missing. */
  readonly segments: readonly FoundSegment[] | undefined;
}

/**
 * Reads a Raft group's metadata files without changing them. `stampedBoot` comes from the node's identity, if that is
 * readable.
 */
export async function viewGroup(disk: Disk, path: string, group: GroupId, stampedBoot?: number): Promise<GroupView> {
  const hardState = viewSlots(hardStatePath(path), await readSlots<StoredHardState>(disk, hardStatePath(path)));
  const stored = contentOf(hardState.newest);
  const markerSlots = await readSlots<Marker>(disk, markerPath(path));
  const marker = viewSlots(markerPath(path), markerSlots, stored && describeOutdatedMarker(markerSlots, stored));
  const older = describeOutdated(stored?.boot ?? Number.POSITIVE_INFINITY, stampedBoot);
  const beginIndex = contentOf(marker.newest)?.beginIndex;
  return { group, path, hardState, older, marker, segments: await viewSegments(disk, path, group, beginIndex) };
}

/** Returns undefined if the file is missing or corrupt. */
export function contentOf<Content>(found: Found<Content>): Content | undefined {
  return found.kind === 'sound' ? found.content : undefined;
}

/** An outdated file is treated as corrupt, because it does not reflect the current state. */
function viewSlots<Content>(
  path: string,
  slots: SlotsOnDisk<Content> | undefined,
  older?: string,
): FoundSlots<Content> {
  if (older !== undefined) return { path, newest: { kind: 'damaged', why: older }, damagedSlots: [] };
  if (slots === undefined) return { path, newest: { kind: 'missing' }, damagedSlots: [] };
  const { newest, damaged } = slots;
  return {
    path,
    newest:
      newest === undefined
        ? { kind: 'damaged', why: 'neither of its two slots is valid' }
        : { kind: 'sound', content: newest },
    damagedSlots: damaged,
  };
}

async function viewSegments(
  disk: Disk,
  path: string,
  group: GroupId,
  beginIndex: LogIndex | undefined,
): Promise<FoundSegment[] | undefined> {
  const segments = await currentSegmentsPath(disk, path, group, beginIndex);
  const names = await listIfPresent(disk, segments);
  if (names === undefined) return undefined;
  const found: FoundSegment[] = [];
  for (const name of names.sort()) {
    const sequence = segmentSequenceOf(name);
    if (sequence === undefined) continue;
    const directory = join(segments, name);
    const header = await tryRead(readHeader(disk, directory, group, sequence));
    const before = contentOf(header)?.before;
    const isFirst = before !== undefined && before.index === beginIndex;
    const hasCheckpoint =
      before !== undefined &&
      before.index > 0 &&
      (isFirst || (await disk.readFile(checkpointPath(directory))) !== undefined);
    found.push({
      sequence,
      directory,
      header,
      footer: await tryRead(readFooter(disk, directory)),
      checkpoint: hasCheckpoint
        ? await tryRead(readCheckpoint(disk, { directory, before }).then(() => true as const))
        : { kind: 'missing' },
      isFirst,
      isEmpty: await disk.databaseIsEmpty(databasePath(directory)),
    });
  }
  return found;
}

/** A crash during a snapshot installation leaves two logs. The marker determines which one the next startup uses. */
async function currentSegmentsPath(
  disk: Disk,
  path: string,
  group: GroupId,
  beginIndex: LogIndex | undefined,
): Promise<string> {
  const current = segmentsPath(path);
  const staged = stagedPath(current);
  if (beginIndex === undefined || !(await disk.list(path)).includes('segments-staged')) return current;
  return contentOf(await tryRead(isStagedLogCurrent(current, group, beginIndex, disk))) ? staged : current;
}

async function tryRead<Content>(reading: Promise<Content | undefined>): Promise<Found<Content>> {
  try {
    const content = await reading;
    return content === undefined ? { kind: 'missing' } : { kind: 'sound', content };
  } catch (why) {
    rethrowEnvironmentFailure(why);
    return { kind: 'damaged', why };
  }
}
