import { join } from 'node:path';
import { FlotillaError, type LogIndex, messageOf } from '../../base/index.ts';
import { warnIfRejected } from '../../client/options/index.ts';
import type { LogRecord, LogTail } from '../../codecs/index.ts';
import { rethrowEnvironmentFailure } from '../../storage/disk/index.ts';
import {
  describeIncarnationMismatch,
  type JournaledRecords,
  journaledAfter,
  type Marker,
} from '../../storage/log/index.ts';
import {
  type ContentsSummary,
  checkpointPath,
  databasePath,
  footerPath,
  headerPath,
  type SegmentHeader,
} from '../../storage/segment/index.ts';
import { BlankLedger, describeLost } from '../../stream/index.ts';
import { contentOf, type FoundSegment, type FoundSlots, type GroupView } from './group-view.ts';
import { SegmentScan } from './segment-scan.ts';

/** Corrupt or missing data on disk. */
export interface Corruption {
  readonly file: string;
  /** The affected records, if any. */
  readonly records?: { readonly from: LogIndex; readonly to: LogIndex };
  readonly what: string;
  /** How the corruption can be repaired. */
  readonly remedy: RepairAction;
}

/**
 * `start`: the next start repairs it locally. `refetch`: the node serves its intact data and fetches the rest from
 * another member. `replace`: the node can no longer vote safely.
 */
export type RepairAction = 'start' | 'refetch' | 'replace';

export interface VerifiedGroup {
  readonly group: number;
  readonly segments: number;
  readonly records: number;
  readonly events: number;
  readonly bytes: number;
  readonly damages: readonly Corruption[];
  /** Leftovers from a crash that the next start removes. */
  readonly notes: readonly string[];
}

/** Called periodically with the progress. */
export type OnProgress = (progress: { readonly file: string; readonly records: number }) => void;

/** Verifies all files of one Raft group. See {@link verifyNode}. */
export class GroupVerification {
  /** The ancestry records found so far, in order. */
  readonly ancestryRecords: LogRecord[] = [];
  /** The last record found so far that moved the start of the stream. */
  beginRecord: LogRecord | undefined;
  private readonly view: GroupView;
  private readonly scratchPath: string;
  private readonly onProgress: OnProgress;
  private readonly damages: Corruption[] = [];
  private readonly notes: string[] = [];
  private readonly blanks = new BlankLedger();
  private records = 0;
  private events = 0;
  private bytes = 0;
  private matchesMarker = false;

  constructor(view: GroupView, scratchPath: string, onProgress: OnProgress) {
    this.view = view;
    this.scratchPath = scratchPath;
    this.onProgress = (progress) => warnIfRejected('onProgress', onProgress(progress));
  }

  async run(journaled: JournaledRecords): Promise<VerifiedGroup> {
    const { view } = this;
    this.checkSlots(view.hardState);
    if (view.older !== undefined) this.reportCorruption(view.hardState.path, view.older);
    this.checkSlots(view.marker);
    const segments = this.activeSegments();
    let tail: LogTail | undefined;
    for (const [position, segment] of segments.entries()) {
      tail = await this.verifySegment(segment, tail, segments[position + 1]);
    }
    this.checkEnd(tail);
    if (tail !== undefined) this.countJournaled(tail, journaled);
    this.checkBlanks();
    const { group } = view;
    const { records, events, bytes, damages, notes } = this;
    return { group, segments: segments.length, records, events, bytes, damages, notes };
  }

  private checkSlots({ path, newest, damagedSlots }: FoundSlots<unknown>): void {
    if (newest.kind === 'missing') this.reportCorruption(path, 'missing');
    else if (newest.kind === 'damaged') this.reportCorruption(path, messageOf(newest.why));
    else
      for (const slot of damagedSlots)
        this.reportCorruption(path, `slot ${slot} of two is corrupt; the other one is valid`, 'start');
  }

  /** Returns the segments of the log, excluding one created in advance and any that are waiting for deletion. */
  private activeSegments(): FoundSegment[] {
    const { view } = this;
    const found = view.segments;
    if (found === undefined || found.length === 0) {
      this.reportCorruption(join(view.path, 'segments'), 'the log is missing');
      return [];
    }
    const youngest = found.at(-1);
    const used = found.filter((segment) => {
      if (segment.header.kind !== 'missing') return true;
      if (segment === youngest && segment.isEmpty) return false;
      this.reportCorruption(headerPath(segment.directory), 'missing, but the segment contains records');
      return false;
    });
    const begin = this.marker?.beginIndex;
    const first = used.findIndex(({ isFirst }) => isFirst);
    for (const { directory } of used.slice(0, Math.max(first, 0)))
      this.notes.push(`${directory} is no longer part of the log; the next start removes it`);
    if (first === -1 && begin !== undefined && used.every(({ header }) => header.kind === 'sound'))
      this.reportCorruption(
        join(view.path, 'segments'),
        `the first segment, which should begin after record ${begin}, is missing`,
      );
    return used.slice(Math.max(first, 0));
  }

  /** Returns the log's tail at the end of this segment, or undefined if it is unknown. */
  private async verifySegment(
    segment: FoundSegment,
    before: LogTail | undefined,
    next: FoundSegment | undefined,
  ): Promise<LogTail | undefined> {
    const { directory, header } = segment;
    if (header.kind !== 'sound') {
      this.reportCorruption(headerPath(directory), header.kind === 'damaged' ? messageOf(header.why) : 'missing');
      return undefined;
    }
    this.checkContinuation(directory, header.content, before);
    this.checkCheckpoint(segment);
    const remedy = next === undefined ? 'replace' : 'refetch';
    const scan = await this.scan(directory, header.content, remedy);
    const footer = this.footerOf(segment, next !== undefined);
    const end = footer?.tail ?? (next && contentOf(next.header)?.before);
    // A footer on the last segment is left over from a crash. All records that it covers must still exist.
    if (end !== undefined) scan.requireThrough(end.index);
    else if (next === undefined && this.marker !== undefined) scan.requireThrough(this.marker.index);
    for (const { from, to, what } of scan.damages)
      this.damages.push({ file: databasePath(directory), records: { from, to }, what, remedy });
    if (scan.damages.length > 0) return end;
    if (footer !== undefined) this.compareFooter(directory, footer, scan);
    return scan.contents.tail;
  }

  private checkCheckpoint({ directory, checkpoint, isFirst }: FoundSegment): void {
    // The first checkpoint cannot be rebuilt locally.
    if (checkpoint.kind === 'damaged')
      this.reportCorruption(checkpointPath(directory), messageOf(checkpoint.why), isFirst ? 'replace' : 'start');
  }

  private checkContinuation(
    directory: string,
    { before, group, sequence, incarnation }: SegmentHeader,
    tail: LogTail | undefined,
  ): void {
    const [oldest] = (this.view.segments ?? []).flatMap(({ header }) => contentOf(header) ?? []);
    if (oldest !== undefined && oldest.incarnation !== incarnation)
      this.reportCorruption(
        headerPath(directory),
        `segment ${sequence} of group ${group} belongs to another incarnation`,
      );
    const other = this.marker && describeIncarnationMismatch(this.marker, incarnation);
    if (other !== undefined) this.reportCorruption(headerPath(directory), other);
    if (tail === undefined) return;
    const continues =
      before.index === tail.index && before.checksum === tail.checksum && before.nextCounter === tail.nextCounter;
    if (continues && before.term === tail.term) return;
    const gap = before.index > tail.index ? `: records ${tail.index + 1} to ${before.index} are missing` : '';
    this.reportCorruption(
      headerPath(directory),
      `it starts after record ${before.index}, but the previous segment ends with record ${tail.index}${gap}`,
    );
  }

  private async scan(directory: string, { before }: SegmentHeader, remedy: RepairAction): Promise<SegmentScan> {
    const marker = this.marker;
    let read = 0;
    const scan = new SegmentScan(before, (record) => {
      this.note(record);
      if (marker?.index === record.index)
        this.matchesMarker = record.term === marker.term && record.checksum === marker.checksum;
      if (++read % 10_000 === 0) this.onProgress({ file: directory, records: this.records + read });
    });
    if (marker?.index === before.index)
      this.matchesMarker = before.term === marker.term && before.checksum === marker.checksum;
    try {
      await scan.run(directory, this.scratchPath);
    } catch (error) {
      if (error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED') throw error;
      rethrowEnvironmentFailure(error);
      this.reportCorruption(databasePath(directory), messageOf(error), remedy);
    }
    this.records += scan.records;
    this.bytes += scan.bytes;
    this.onProgress({ file: directory, records: this.records });
    return scan;
  }

  private footerOf({ directory, footer }: FoundSegment, sealed: boolean): ContentsSummary | undefined {
    if (footer.kind === 'sound') return footer.content;
    if (footer.kind === 'damaged') this.reportCorruption(footerPath(directory), messageOf(footer.why), 'start');
    else if (sealed) this.reportCorruption(footerPath(directory), 'missing', 'start');
    return undefined;
  }

  private compareFooter(directory: string, footer: ContentsSummary, scan: SegmentScan): void {
    const { tail, termStarts, memberships } = scan.contents;
    const same =
      JSON.stringify([tail, termStarts, memberships]) ===
      JSON.stringify([footer.tail, footer.termStarts, footer.memberships]);
    if (!same)
      this.reportCorruption(
        footerPath(directory),
        `it describes records up to ${footer.tail.index} that do not match the segment`,
      );
  }

  private checkEnd(tail: LogTail | undefined): void {
    const { hardState } = this.view;
    const { marker } = this;
    if (tail === undefined || marker === undefined) return;
    if (marker.index > tail.index) {
      this.reportCorruption(
        this.view.marker.path,
        `it refers to record ${marker.index}, but the log ends with record ${tail.index}`,
      );
    } else if (!this.matchesMarker && this.damages.every(({ records }) => records === undefined)) {
      this.reportCorruption(this.view.marker.path, `it does not match record ${marker.index}: their histories differ`);
    }
    const { term } = contentOf(hardState.newest) ?? tail;
    if (term < tail.term)
      this.reportCorruption(
        hardState.path,
        `its term ${term} is older than the log's ${tail.term}: it was rolled back`,
      );
  }

  private checkBlanks(): void {
    // An unreadable record may be the erasure that lists a blank.
    if (this.damages.some(({ remedy }) => remedy !== 'start')) return;
    const lost = this.blanks.lost();
    if (lost.length === 0) return;
    const remedy = `if another replica is intact, run "flotilla resync --raft-group ${this.view.group}" first`;
    this.reportCorruption(join(this.view.path, 'segments'), `${describeLost(lost)}; ${remedy}`);
  }

  private countJournaled(tail: LogTail, journaled: JournaledRecords): void {
    try {
      for (const record of journaledAfter(tail, this.view.group, journaled)) {
        this.records++;
        this.note(record);
        this.bytes += record.bytes.byteLength;
      }
    } catch (error) {
      rethrowEnvironmentFailure(error);
      this.reportCorruption(this.view.path, messageOf(error));
    }
  }

  private note(record: LogRecord): void {
    this.blanks.add(record);
    this.events += record.eventCount;
    if (record.kind === 'ancestry') this.ancestryRecords.push(record);
    if (record.kind === 'log-begin') this.beginRecord = record;
  }

  private get marker(): Marker | undefined {
    return contentOf(this.view.marker.newest);
  }

  private reportCorruption(file: string, what: string, remedy: RepairAction = 'replace'): void {
    this.damages.push({ file, what: what.startsWith(file) ? what.slice(file.length).trimStart() : what, remedy });
  }
}
