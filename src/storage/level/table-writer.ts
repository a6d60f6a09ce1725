import { join } from 'node:path';
import { ByteSink } from '../../base/index.ts';
import type { DatabaseEntry, Disk } from '../disk/index.ts';
import { RECORD_KEY_BYTES } from './block-cursor.ts';
import { logFileOf } from './log-format.ts';
import { BlockBuilder, type ReceivedBlock, type TableBlock, writeKey } from './table-blocks.ts';
import { FOOTER_BYTES, MAGIC, TRAILER_BYTES } from './table-check.ts';

/** Collects adjacent blocks in memory, and stores them as a closed database. */
export interface DatabaseWriter {
  add(block: ReceivedBlock): void;
  /** Durably creates the database in a directory that does not exist yet. */
  write(path: string): Promise<void>;
}

export function databaseWriterFor(disk: Disk): DatabaseWriter {
  if (disk.isOfHost === true) return new TableWriter(disk);
  // A simulated disk has no tables.
  const entries: DatabaseEntry[] = [];
  return {
    add({ first, values }) {
      for (const [at, bytes] of values.entries()) entries.push({ index: first + at, bytes });
    },
    async write(path) {
      const database = await disk.createDatabase(path, { writeBufferBytes: 0 });
      try {
        await database.write(entries, 1, 0);
        await database.settle();
      } finally {
        await database.close();
      }
    },
  };
}

const MANIFEST = 'MANIFEST-000001';
const TABLE = '000002.ldb';
const TABLE_NUMBER = 2;
/** The level at which LevelDB puts a flushed table that overlaps no other. */
const TABLE_LEVEL = 2;

/** Writes the files of a LevelDB with one table. The blocks stay as they are, so nothing is compressed again. */
export class TableWriter implements DatabaseWriter {
  private readonly disk: Disk;
  private readonly pieces: Uint8Array[] = [];
  private readonly index = new BlockBuilder();
  private bytes = 0;
  private first: number | undefined;
  private last = 0;
  private highestSequence = 0;

  constructor(disk: Disk) {
    this.disk = disk;
  }

  add({ stored, first, last, highestSequence }: TableBlock): void {
    this.first ??= first;
    this.last = last;
    this.highestSequence = Math.max(this.highestSequence, highestSequence);
    this.index.add(this.last, 0, this.append(stored));
  }

  async write(path: string): Promise<void> {
    const { disk } = this;
    const table = this.finishTable();
    await disk.makeDirectory(path);
    await disk.writeFile(join(path, TABLE), table);
    await disk.writeFile(join(path, MANIFEST), logFileOf(this.edit(table.byteLength)));
    await disk.writeFile(join(path, 'CURRENT'), Buffer.from(`${MANIFEST}\n`));
    await disk.syncDirectory(path);
  }

  /** Returns the block's location, encoded as in an index. */
  private append(stored: Uint8Array): Uint8Array {
    const location = new ByteSink(16);
    location.varint(this.bytes);
    location.varint(stored.byteLength - TRAILER_BYTES);
    this.pieces.push(stored);
    this.bytes += stored.byteLength;
    return location.bytes;
  }

  /** The table has no filter, because a log looks up only keys that exist. */
  private finishTable(): Buffer {
    const footer = Buffer.alloc(FOOTER_BYTES);
    footer.set([...this.append(new BlockBuilder().take()), ...this.append(this.index.take())]);
    footer.writeBigUInt64LE(MAGIC, FOOTER_BYTES - 8);
    return Buffer.concat([...this.pieces, footer]);
  }

  /** The manifest's only edit. `applyEdit` in manifest.ts names the fields. */
  private edit(tableBytes: number): Uint8Array {
    const { first = 0, last } = this;
    // LevelDB hides entries above this number, and a purge takes it for the number of writes.
    const lastSequence = Math.max(this.highestSequence, last - first + 1);
    const edit = new ByteSink();
    edit.varint(1);
    edit.shortAscii('leveldb.BytewiseComparator');
    const fields = [
      [2, 0],
      [3, TABLE_NUMBER + 1],
      [4, lastSequence],
      [7, TABLE_LEVEL, TABLE_NUMBER, tableBytes],
    ];
    for (const value of fields.flat()) edit.varint(value);
    edit.varint(RECORD_KEY_BYTES);
    writeKey(edit, first, lastSequence);
    edit.varint(RECORD_KEY_BYTES);
    writeKey(edit, last, 0);
    return edit.bytes;
  }
}
