import { join } from 'node:path';
import { type GroupId, logIndex } from '../../../base/index.ts';
import {
  decodeMembership,
  EMPTY_LOG_TAIL,
  isSamePosition,
  type LogTail,
  type Membership,
  tailAfter,
} from '../../../codecs/index.ts';
import { unlessDataLoss } from '../../../storage/disk/index.ts';
import { nodeDisk } from '../../../storage/level/index.ts';
import { type ContentsSummary, databasePath, readCheckpoint, termAt } from '../../../storage/segment/index.ts';
import { counterBefore } from '../../ancestry-record.ts';
import { contentOf, type GroupView, viewGroup } from '../../inspect/group-view.ts';
import { type FoundRecord, recordsInDatabase } from './found-records.ts';
import type { ReplicaFolder } from './replica-folder.ts';

interface PlacedSegment {
  readonly directory: string;
  readonly before: LogTail;
  readonly footer: ContentsSummary | undefined;
}

/** The start of a log. The state is absent at index 0, or if its checkpoint is corrupt. */
export interface LogStart {
  readonly before: LogTail;
  readonly state: Uint8Array | undefined;
}

/** No log has this many records, so a higher number in a corrupt file is not an index. */
const INDEX_MAX = 2 ** 40;

/** Reads one stored replica, however corrupt it is. Never modifies it, and holds one segment at a time in memory. */
export class ReplicaCopy {
  readonly folder: ReplicaFolder;
  readonly view: GroupView;
  /** The position of the last readable record. */
  tail: LogTail = EMPTY_LOG_TAIL;
  /** The latest readable configuration. */
  membership: Membership | undefined;
  private readonly segments: readonly PlacedSegment[];
  private readonly journaled: ReadonlyMap<number, FoundRecord>;
  private loaded: { readonly at: number; readonly records: ReadonlyMap<number, FoundRecord> } | undefined;

  private constructor(folder: ReplicaFolder, view: GroupView, segments: readonly PlacedSegment[]) {
    this.folder = folder;
    this.view = view;
    this.segments = segments;
    this.journaled = new Map(folder.journaled.get(view.group)?.map((found) => [found.record.index, found]));
  }

  static async open(folder: ReplicaFolder, group: GroupId): Promise<ReplicaCopy> {
    const view = await viewGroup(nodeDisk, join(folder.path, String(group)), group);
    const copy = new ReplicaCopy(folder, view, await placeSegments(view));
    await copy.readEnd();
    return copy;
  }

  /** The last entry that the replica is known to have held, readable or not. */
  get last(): Pick<LogTail, 'index' | 'term'> {
    const marker = contentOf(this.view.marker.newest);
    return marker !== undefined && marker.index > this.tail.index ? marker : this.tail;
  }

  /** False if the replica may have held entries after {@link last}. */
  get isLastKnown(): boolean {
    return this.view.marker.newest.kind === 'sound' && this.folder.journal !== 'incomplete';
  }

  get commitIndex(): number {
    return contentOf(this.view.marker.newest)?.commitIndex ?? 0;
  }

  /** Whether this replica replaces a quarantined one and has not caught up yet. */
  get isReplacement(): boolean {
    return this.folder.path.endsWith('groups') && this.folder.names.includes(`${this.view.group}.quarantined`);
  }

  async start(): Promise<LogStart> {
    const [first] = this.segments;
    if (first === undefined || first.before.index === 0 || contentOf(this.view.marker.newest)?.beginIndex === 0)
      return { before: EMPTY_LOG_TAIL, state: undefined };
    return { before: first.before, state: await unlessDataLoss(readCheckpoint(nodeDisk, first)) };
  }

  /** Whether this replica is known to have retained records before `start`. */
  hasLostStart({ before }: LogStart): boolean {
    return (contentOf(this.view.marker.newest)?.beginIndex ?? before.index) < before.index;
  }

  async recordAt(index: number): Promise<FoundRecord | undefined> {
    const stored =
      this.loaded?.records.get(index) ??
      (await this.load(this.segments.findLastIndex(({ before }) => before.index < index))).get(index);
    return stored?.isIntact ? stored : (this.journaled.get(index) ?? stored);
  }

  private async readEnd(): Promise<void> {
    this.tail = this.segments.at(-1)?.before ?? EMPTY_LOG_TAIL;
    this.membership = this.view.segments?.flatMap(({ header }) => contentOf(header) ?? []).at(-1)?.membership;
    const found = [...(await this.load(this.segments.length - 1)).values(), ...this.journaled.values()];
    for (const { record } of found.sort((left, right) => left.record.index - right.record.index)) {
      if (record.index <= this.tail.index || record.term < this.tail.term) continue;
      this.tail = tailAfter(record);
      if (record.kind === 'configuration') this.membership = decodeMembership(record.payload);
    }
  }

  private async load(at: number): Promise<ReadonlyMap<number, FoundRecord>> {
    const segment = this.segments[at];
    if (segment === undefined) return new Map();
    if (this.loaded?.at === at) return this.loaded.records;
    const last = this.segments[at + 1]?.before.index ?? INDEX_MAX;
    const records = await recordsInDatabase(databasePath(segment.directory), segment.before.index + 1, last);
    const marker = contentOf(this.view.marker.newest) ?? EMPTY_LOG_TAIL;
    // Drop records that were truncated, but whose replacement is unreadable.
    for (const [index, { record }] of records)
      if (index >= marker.index && record.term < marker.term) records.delete(index);
    const { before, footer } = segment;
    // Also drop truncated records that remain because the database is a copy from before the truncation.
    if (footer !== undefined && isSamePosition(footer.tail, this.segments[at + 1]?.before))
      for (const [index, { record, isIntact }] of records)
        if (isIntact && record.term !== termAt(index, before, footer.termStarts)) records.delete(index);
    this.loaded = { at, records };
    return records;
  }
}

/** Returns undefined if no segment header is readable. */
export function incarnationIn({ segments = [] }: GroupView): string | undefined {
  return segments.flatMap(({ header }) => contentOf(header) ?? [])[0]?.incarnation;
}

async function placeSegments({ segments = [] }: GroupView): Promise<PlacedSegment[]> {
  const placed: PlacedSegment[] = [];
  for (const { directory, header, footer, isFirst } of segments) {
    const before = contentOf(header)?.before ?? (await beforeFirstRecord(directory));
    // Retention had already dropped the earlier segments.
    if (isFirst) placed.length = 0;
    if (before !== undefined) placed.push({ directory, before, footer: contentOf(footer) });
  }
  return placed;
}

async function beforeFirstRecord(directory: string): Promise<LogTail | undefined> {
  const found = await recordsInDatabase(databasePath(directory), 1, INDEX_MAX);
  const first = found.get([...found.keys()].reduce((least, index) => Math.min(least, index), INDEX_MAX));
  if (first === undefined) return undefined;
  const { index, term, previousChecksum, timeMs } = first.record;
  return {
    index: logIndex(index - 1),
    term,
    checksum: previousChecksum,
    nextCounter: counterBefore(first.record),
    timeMs,
  };
}
