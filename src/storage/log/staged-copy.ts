import { dirname, join } from 'node:path';
import { SerialQueue } from '../../async/index.ts';
import { FlotillaError, ignoreFailure, present } from '../../base/index.ts';
import {
  type Checkpoint,
  follows,
  type IndexedMembership,
  isSamePosition,
  type LogRecord,
  type LogTail,
  openRecord,
} from '../../codecs/index.ts';
import type { TermStart } from '../../raft/index.ts';
import type { LogBlocks, LogCopy } from '../../raft-group/index.ts';
import { bytesToOpen, type Disk } from '../disk/index.ts';
import { type DatabaseWriter, databaseWriterFor, openReceivedBlocks, type ReceivedBlock } from '../level/index.ts';
import {
  type DatabaseSettings,
  databasePath,
  Segment,
  SegmentContents,
  type SegmentHeader,
  segmentName,
  staggeredSegmentBytes,
  writeFooter,
  writeHeader,
} from '../segment/index.ts';
import type { LogParts } from './segment-list.ts';

/*
 * Committed records from a peer join the log as sealed segments:
 *
 * 1. Verify each record, and durably build the segments in `segments-copied/`. The log does not change.
 * 2. Append the first block's records to the open segment, and seal it. A sealed segment must not be empty.
 * 3. Move the copied segments into `segments/`, oldest first, with an fsync after each.
 * 4. Start the next segment, write its checkpoint, and advance the marker.
 *
 * After a crash at any point, the log is a longer or shorter prefix of the peer's. Startup deletes `segments-copied/`.
 */

export const COPIED = 'segments-copied';

/** Deletes the segments of an unfinished copy. A purge does not look there, so a power cut must not bring them back. */
export async function removeCopied(segmentsPath: string, disk: Disk): Promise<void> {
  const parent = dirname(segmentsPath);
  await disk.remove(join(parent, COPIED));
  await disk.syncDirectory(parent);
}

/** The end of the log that a copy continues. */
export interface CopyOrigin {
  readonly identity: Pick<SegmentHeader, 'group' | 'incarnation' | 'machine'>;
  readonly tail: LogTail;
  readonly membership: IndexedMembership;
  /** Returns a segment sequence that was never used. */
  nextSequence(): number;
}

interface Filling {
  readonly header: SegmentHeader;
  readonly contents: SegmentContents;
  readonly writer: DatabaseWriter;
}

/** Step 1 at the top of this file. At most two segments are in memory: one is filled while the other is written. */
export class StagedCopy implements LogCopy {
  readonly before: LogTail;
  readonly termStarts: TermStart[] = [];
  readonly memberships: IndexedMembership[] = [];
  tail: LogTail;
  bytes = 0;
  isInstalled = false;
  /** The records for step 2. */
  head: readonly LogRecord[] = [];
  /** Their paths are those that they will have in the log. */
  readonly segments: Segment[] = [];
  private readonly origin: CopyOrigin;
  private readonly path: string;
  private readonly segmentsPath: string;
  private readonly settings: DatabaseSettings;
  private readonly queue = new SerialQueue();
  private filling: Filling | undefined;
  private writing: Promise<void> = Promise.resolve();
  private end: Checkpoint | undefined;
  private discarding: Promise<void> | undefined;

  constructor({ path, settings }: LogParts, origin: CopyOrigin) {
    this.origin = origin;
    this.segmentsPath = path;
    this.path = join(dirname(path), COPIED);
    this.settings = settings;
    this.before = origin.tail;
    this.tail = origin.tail;
  }

  get checkpoint(): Checkpoint {
    return present(this.end, 'the copy is not finished');
  }

  add(blocks: LogBlocks): Promise<void> {
    return this.run(async () => {
      const { settings, origin } = this;
      const segmentBytes = staggeredSegmentBytes(settings.segmentBytes, origin.identity.group);
      if (!settings.repair.disk.hasSpaceFor(2 * bytesToOpen(segmentBytes)))
        throw new FlotillaError('DISK_NEARLY_FULL', "this node's disk is nearly full");
      for await (const opened of openReceivedBlocks(blocks, this.tail.index + 1))
        for (const block of opened) this.addBlock(block);
      settings.countWritten?.(blocks.data.byteLength);
      // Ending where the peer's segment does keeps LevelDB's count of writes exact, which saves purges and copies work.
      if ((this.filling?.contents.bytes ?? 0) >= (blocks.endsSegment ? 0.5 : 1.5) * segmentBytes) await this.seal();
    });
  }

  finish(checkpoint: Checkpoint): Promise<void> {
    return this.run(async () => {
      const { tail, origin, head } = this;
      const { before, incarnation } = checkpoint;
      if (head.length === 0 || incarnation !== origin.identity.incarnation || !isSamePosition(tail, before))
        throw new FlotillaError('DATA_LOSS', `the checkpoint of ${before.index} does not follow record ${tail.index}`);
      await this.seal();
      await this.writing;
      this.end = checkpoint;
    });
  }

  /** Step 3 at the top of this file. */
  async moveIntoLog(): Promise<void> {
    const { disk } = this.settings;
    for (const { header, directory } of this.segments) {
      await disk.rename(join(this.path, segmentName(header.sequence)), directory);
      await disk.syncDirectory(this.segmentsPath);
    }
  }

  discard(): Promise<void> {
    this.discarding ??= this.queue.run(async () => {
      await this.writing.catch(ignoreFailure);
      // The log refers to its last copy until it is closed.
      this.filling = undefined;
      this.head = [];
      this.end = undefined;
      if (this.segments.length > 0) await removeCopied(this.segmentsPath, this.settings.disk);
    });
    return this.discarding;
  }

  private run(step: () => Promise<void>): Promise<void> {
    if (this.discarding === undefined) return this.queue.run(step);
    return Promise.reject(new FlotillaError('CANCELLED', 'the copy was discarded'));
  }

  private addBlock(block: ReceivedBlock): void {
    const records = block.values.map(openRecord);
    if (this.head.length === 0) {
      const contents = SegmentContents.empty(this.tail);
      this.addRecords(contents, records);
      this.summarize(contents);
      this.head = records;
      return;
    }
    this.filling ??= this.beginSegment();
    this.addRecords(this.filling.contents, records);
    this.filling.writer.add(block);
  }

  private addRecords(contents: SegmentContents, records: readonly LogRecord[]): void {
    for (const record of records) {
      if (!follows(contents.tail, record))
        throw new FlotillaError('DATA_LOSS', `record ${record.index} does not continue record ${contents.tail.index}`);
      contents.add(record);
    }
    this.tail = contents.tail;
  }

  private summarize({ termStarts, memberships, bytes }: SegmentContents): void {
    this.termStarts.push(...termStarts);
    this.memberships.push(...memberships);
    this.bytes += bytes;
  }

  private beginSegment(): Filling {
    const { origin, tail: before } = this;
    const { membership, index: membershipIndex } = this.memberships.at(-1) ?? origin.membership;
    const header = { ...origin.identity, before, membership, membershipIndex, sequence: origin.nextSequence() };
    return { header, contents: SegmentContents.empty(before), writer: databaseWriterFor(this.settings.disk) };
  }

  private async seal(): Promise<void> {
    const { filling, settings } = this;
    if (filling === undefined) return;
    const { header, contents } = filling;
    this.filling = undefined;
    this.summarize(contents);
    await this.writing;
    const directory = join(this.segmentsPath, segmentName(header.sequence));
    const isFirst = this.segments.push(Segment.existing(directory, header, settings, contents)) === 1;
    this.writing = this.write(filling, isFirst);
    // The next seal reports the failure.
    this.writing.catch(ignoreFailure);
  }

  private async write({ header, contents, writer }: Filling, isFirst: boolean): Promise<void> {
    const { disk } = this.settings;
    const directory = join(this.path, segmentName(header.sequence));
    if (isFirst) await disk.makeDirectory(this.path);
    await disk.makeDirectory(directory);
    await writer.write(databasePath(directory));
    await writeHeader(disk, directory, header);
    await writeFooter(disk, directory, contents);
  }
}
