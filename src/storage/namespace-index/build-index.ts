import { dirname } from 'node:path';
import { crc32 } from 'node:zlib';
import { assert, FlotillaError, LIMITS, type LogIndex, logIndex, MinHeap } from '../../base/index.js';
import { follows, type LogRecord, type LogTail, placeOf, tailAfter } from '../../wire/index.js';
import { type Disk, type DiskFile, encodeChecked } from '../disk/index.js';
import {
  type DirectoryBlock,
  encodeHeader,
  INDEX_HEADER_BYTES,
  type IndexedRun,
  type NamespaceRow,
  RowWriter,
  readRows,
} from './index-layout.js';
import type { Pace } from './indexer.js';
import { NameFilterWriter } from './name-filter.js';
import { ParentTablesWriter } from './parent-tables.js';
import { type CopyFile, Run } from './run.js';

/** A block of the directory ends with the row that exceeds this. */
const BLOCK_BYTES = 4096;

/** What is written goes to the file when there is so much. */
const WRITE_BYTES = 64 * 1024;

/** A sealed segment, as far as its index needs it. */
export interface IndexedSegment {
  readonly before: LogTail;
  readonly tail: LogTail;
  /** About as many bytes of records are sorted at a time. */
  readonly runBytes: number;
  read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]>;
}

/**
 * Makes a segment's index, durably: under another name first, so that a crash
 * leaves no index or a whole one. Throws DATA_LOSS where the records can't be
 * read; every other failure is the disk's.
 */
export async function buildIndex(disk: Disk, path: string, segment: IndexedSegment, pace: Pace): Promise<void> {
  const temporary = `${path}.tmp`;
  try {
    await disk.writeFile(temporary, Buffer.alloc(INDEX_HEADER_BYTES));
    const file = await disk.openFile(temporary);
    // Removing a segment waits for this first.
    if (file === undefined) throw new Error(`${temporary} went while it was being written, and not by this node`);
    try {
      await new IndexWriter(file, segment, pace).write();
    } finally {
      await file.close();
    }
  } catch (error) {
    // What was begun may be as large as the segment, and the disk too full for it.
    await disk.remove(temporary);
    throw error;
  }
  await disk.rename(temporary, path);
  await disk.syncDirectory(dirname(path));
}

interface GatheredRun extends IndexedRun {
  readonly rows: Uint8Array;
}

/** Writes an index from the end of its header on; the header comes last. */
class IndexWriter implements CopyFile {
  offset = INDEX_HEADER_BYTES;
  /** What has no place in the file yet: few writes, and never all of a run in memory. */
  private held: Uint8Array[] = [];
  private heldBytes = 0;
  private checksum = 0;
  private readonly file: DiskFile;
  private readonly segment: IndexedSegment;
  private readonly pace: Pace;
  private readonly parents: ParentTablesWriter;

  constructor(file: DiskFile, segment: IndexedSegment, pace: Pace) {
    this.file = file;
    this.segment = segment;
    this.pace = pace;
    this.parents = new ParentTablesWriter(this, pace);
  }

  async write(): Promise<void> {
    const runs = await this.writeCopies();
    const parents = this.parents.endDirectory();
    const directoryAt = this.offset;
    const names = new NameFilterWriter();
    const blocks = await this.writeDirectory(runs, names);
    const filter = { offset: this.offset, length: 0 };
    this.append(await this.pace.run(names.encode()));
    filter.length = this.offset - filter.offset;
    const topAt = this.offset;
    this.append(
      encodeChecked({ runs: runs.map(({ firstIndex, recordBytes }) => ({ firstIndex, recordBytes })), blocks, filter }),
    );
    const topBytes = this.offset - topAt;
    this.flush();
    const tail = placeOf(this.segment.tail);
    this.file.write(encodeHeader({ tail, checksum: this.checksum, directoryAt, topAt, topBytes, parents }), 0);
    await this.file.sync();
  }

  append(bytes: Uint8Array): void {
    this.held.push(bytes);
    this.heldBytes += bytes.byteLength;
    this.offset += bytes.byteLength;
    if (this.heldBytes >= WRITE_BYTES) this.flush();
  }

  private flush(): void {
    if (this.heldBytes === 0) return;
    const bytes = Buffer.concat(this.held);
    this.file.write(bytes, this.offset - bytes.byteLength);
    this.checksum = crc32(bytes, this.checksum);
    this.held = [];
    this.heldBytes = 0;
  }

  /** Piece by piece: one large fsync at the end would hold up the log's. */
  private async sync(): Promise<void> {
    this.flush();
    await this.file.sync();
  }

  private async writeCopies(): Promise<GatheredRun[]> {
    const { pace, segment } = this;
    const { before, tail, runBytes } = segment;
    const runs: GatheredRun[] = [];
    let run = new Run(0, before.index, runBytes);
    let firstIndex = logIndex(before.index + 1);
    for (let last = before; last.index < tail.index; ) {
      const records = await segment.read(logIndex(last.index + 1), tail.index, LIMITS.readChunkBytes);
      assert(
        records.length > 0,
        `record ${last.index + 1} of a segment that ends with ${tail.index} is read, or damaged`,
      );
      for (const record of records) {
        if (!follows(last, record))
          throw new FlotillaError('DATA_LOSS', `record ${record.index} does not continue the one before it`);
        for (const { header, body } of await pace.run(run.add(record))) this.parents.add(header, body);
        last = tailAfter(record);
        if (this.parents.isFull || last.index === tail.index) await this.parents.endTable();
        if (run.isFull || last.index === tail.index) {
          runs.push({ firstIndex, recordBytes: run.recordBytes, rows: await run.rows(this, pace) });
          await this.sync();
          pace.restart();
          run = new Run(runs.length, before.index, runBytes);
          firstIndex = logIndex(last.index + 1);
        } else if (pace.isDue) await pace.rest();
      }
    }
    return runs;
  }

  private async writeDirectory(runs: readonly GatheredRun[], names: NameFilterWriter): Promise<DirectoryBlock[]> {
    const blocks: DirectoryBlock[] = [];
    let block = new RowWriter(2 * BLOCK_BYTES);
    let firstName: string | undefined;
    const endBlock = (): void => {
      if (firstName === undefined) return;
      const bytes = block.endBlock();
      blocks.push({ firstName, offset: this.offset, length: bytes.byteLength });
      this.append(bytes);
      block = new RowWriter(2 * BLOCK_BYTES);
      firstName = undefined;
    };
    for (const row of mergedRows(runs.map(({ rows }) => rows))) {
      firstName ??= row.name.toString();
      names.add(row.name);
      block.add(row);
      if (block.byteLength >= BLOCK_BYTES) endBlock();
      if (this.pace.isDue) await this.pace.rest();
    }
    endBlock();
    return blocks;
  }
}

/** One row per namespace, ascending, of what the runs have of it. */
function* mergedRows(runs: readonly Uint8Array[]): Generator<NamespaceRow> {
  const next = new MinHeap<{ readonly run: number; readonly row: NamespaceRow }>(
    (left, right) => Buffer.compare(left.row.name, right.row.name) || left.run - right.run,
  );
  const readers = runs.map(readRows);
  const advance = (run: number): void => {
    const row = readers[run]?.next().value;
    if (row !== undefined) next.push({ run, row });
  };
  for (const run of readers.keys()) advance(run);
  let merged: NamespaceRow | undefined;
  for (let first = next.pop(); first !== undefined; first = next.pop()) {
    const { run, row } = first;
    if (merged?.name.equals(row.name)) {
      const { name, count, first: firstId, places } = merged;
      merged = {
        name,
        count: count + row.count,
        first: firstId,
        last: row.last,
        places: Buffer.concat([places, row.places]),
      };
    } else {
      if (merged !== undefined) yield merged;
      merged = row;
    }
    advance(run);
  }
  if (merged !== undefined) yield merged;
}
