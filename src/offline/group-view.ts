import { join } from 'node:path';
import type { GroupId, LogIndex } from '../base/index.js';
import { hardStatePath, olderCopyOf } from '../storage/directory/index.js';
import {
  type Disk,
  listIfPresent,
  readSlots,
  rethrowEnvironmentFailure,
  type SlotsOnDisk,
} from '../storage/disk/index.js';
import {
  isStagedLogCurrent,
  type Marker,
  markerPath,
  olderMarkerOf,
  type StoredHardState,
  segmentsPath,
  stagedPath,
} from '../storage/log/index.js';
import {
  type ContentsSummary,
  checkpointPath,
  databasePath,
  readCheckpoint,
  readFooter,
  readHeader,
  type SegmentHeader,
  segmentSequenceOf,
} from '../storage/segment/index.js';

/** A file that was read: its content, that it is not there, or what is wrong with it. */
export type Found<Content> =
  | { readonly kind: 'sound'; readonly content: Content }
  | { readonly kind: 'missing' }
  | { readonly kind: 'damaged'; readonly why: unknown };

/** One of the two-slot files. */
export interface FoundSlots<Content> {
  readonly path: string;
  readonly newest: Found<Content>;
  readonly damagedSlots: readonly number[];
}

export interface FoundSegment {
  readonly sequence: number;
  readonly directory: string;
  /** Missing: it was opened ahead, and is empty. */
  readonly header: Found<SegmentHeader>;
  /** Missing: it is open. */
  readonly footer: Found<ContentsSummary>;
  /** Missing before record 1, and where it was not due yet; that of the log's begin must be there. */
  readonly checkpoint: Found<true>;
  /** Whether the log begins with it, by the marker. */
  readonly isFirst: boolean;
  /** Whether its database holds nothing, as far as its files tell. */
  readonly isEmpty: boolean;
}

/** The files of one group as they stand there; only the databases have not been looked into. */
export interface GroupView {
  readonly group: GroupId;
  readonly path: string;
  readonly hardState: FoundSlots<StoredHardState>;
  /** What tells that the group's files are not the latest ones, though each is sound. */
  readonly older: string | undefined;
  readonly marker: FoundSlots<Marker>;
  /** Undefined where the folder is missing. */
  readonly segments: readonly FoundSegment[] | undefined;
}

/** Reads a group's small files and changes none. `stampedBoot` is of the node's identity, where that can be read. */
export async function viewGroup(disk: Disk, path: string, group: GroupId, stampedBoot?: number): Promise<GroupView> {
  const hardState = viewSlots(hardStatePath(path), await readSlots<StoredHardState>(disk, hardStatePath(path)));
  const stored = contentOf(hardState.newest);
  const markerSlots = await readSlots<Marker>(disk, markerPath(path));
  const marker = viewSlots(markerPath(path), markerSlots, stored && olderMarkerOf(markerSlots, stored));
  const older = olderCopyOf(stored?.boot ?? Number.POSITIVE_INFINITY, stampedBoot);
  const beginIndex = contentOf(marker.newest)?.beginIndex;
  return { group, path, hardState, older, marker, segments: await viewSegments(disk, path, group, beginIndex) };
}

/** Undefined where it is not sound. */
export function contentOf<Content>(found: Found<Content>): Content | undefined {
  return found.kind === 'sound' ? found.content : undefined;
}

/** An outdated file says as little about the present as a corrupt one. */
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
  const segments = await segmentsInForce(disk, path, group, beginIndex);
  const names = await listIfPresent(disk, segments);
  if (names === undefined) return undefined;
  const found: FoundSegment[] = [];
  for (const name of names.sort()) {
    const sequence = segmentSequenceOf(name);
    if (sequence === undefined) continue;
    const directory = join(segments, name);
    const header = await look(readHeader(disk, directory, group, sequence));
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
      footer: await look(readFooter(disk, directory)),
      checkpoint: hasCheckpoint
        ? await look(readCheckpoint(disk, { directory, before }).then(() => true as const))
        : { kind: 'missing' },
      isFirst,
      isEmpty: await disk.databaseIsEmpty(databasePath(directory)),
    });
  }
  return found;
}

/** A crash while a snapshot took the log's place leaves both; the marker says which one the next start goes on with. */
async function segmentsInForce(
  disk: Disk,
  path: string,
  group: GroupId,
  beginIndex: LogIndex | undefined,
): Promise<string> {
  const current = segmentsPath(path);
  const staged = stagedPath(current);
  if (beginIndex === undefined || !(await disk.list(path)).includes('segments-staged')) return current;
  return contentOf(await look(isStagedLogCurrent(current, group, beginIndex, disk))) ? staged : current;
}

async function look<Content>(reading: Promise<Content | undefined>): Promise<Found<Content>> {
  try {
    const content = await reading;
    return content === undefined ? { kind: 'missing' } : { kind: 'sound', content };
  } catch (why) {
    rethrowEnvironmentFailure(why);
    return { kind: 'damaged', why };
  }
}
