import { closeSync, open, read } from 'node:fs';
import { promisify } from 'node:util';
import { firstWhere } from '../../base/index.ts';
import { type BlockRange, type DatabaseReader, logSizesIn, pooledReads } from '../disk/index.ts';
import { openBlocks } from './adjacent-blocks.ts';
import { BlockCursor } from './block-cursor.ts';
import { countLevelWrites, type LiveTable, liveTables } from './manifest.ts';
import { dataBlocks, hasValidChecksum, TableFile, TRAILER_BYTES } from './table-check.ts';

/** The data blocks of a table, which are adjacent and start at offset 0. A table is smaller than 4 GiB. */
interface TableLayout {
  readonly table: LiveTable;
  /** The last index that each block may hold, relative to the table's first. */
  readonly lasts: Uint32Array;
  /** The offset after each block's trailer. */
  readonly ends: Uint32Array;
}

/** LevelDB closes a block at 4 KiB, so a much larger one holds a single large record and is not worth keeping. */
const KEPT_BLOCK_BYTES = 8 * 1024;
/** Blocks also hold keys, and their compression varies. Reading this much more usually saves a second read. */
const READ_MARGIN = 1.0625;

/**
 * Reads the tables of a closed database. Opening it in LevelDB would verify every block and rewrite the manifest, and
 * each value would then cost a lookup and a buffer. Returns undefined if a value could also be in a write-ahead log or
 * in a second table.
 */
export async function openTableReader(path: string): Promise<DatabaseReader | undefined> {
  const tables = (await liveTables(path)).sort((left, right) => left.first - right.first);
  const overlaps = tables.some(({ first }, at) => first <= (tables[at - 1]?.last ?? -1));
  if (overlaps || (await logSizesIn(path)).some((bytes) => bytes > 0)) return undefined;
  const layouts: TableLayout[] = [];
  for (const table of tables) {
    const blocks = await withTable(table, (file) => dataBlocks(file, table));
    const lasts = new Uint32Array(blocks.map(({ to }) => to - table.first));
    const ends = new Uint32Array(blocks.map(({ offset, bytes }) => offset + bytes + TRAILER_BYTES));
    layouts.push({ table, lasts, ends });
  }
  return new TableReader(path, layouts);
}

class TableReader implements DatabaseReader {
  private readonly path: string;
  private readonly layouts: readonly TableLayout[];
  private writes: Promise<number | undefined> | undefined;
  /** Reads that follow links between small records, as those of erasures do, often stay within one block. */
  private latest: { readonly layout: TableLayout; readonly at: number; readonly blocks: Buffer[] } | undefined;
  /** The ratio of stored to decompressed bytes in the last read. */
  private storedShare = 1;

  constructor(path: string, layouts: readonly TableLayout[]) {
    this.path = path;
    this.layouts = layouts;
  }

  async get(index: number): Promise<Uint8Array | undefined> {
    return (await this.read(index, index, 1))[0];
  }

  async read(from: number, to: number, maxBytes: number): Promise<Uint8Array[]> {
    const layout = this.layouts.find(({ table }) => from <= table.last);
    if (layout === undefined) return [];
    const blockOf = (index: number): number => firstWhere(layout.lasts, (last) => layout.table.first + last >= index);
    const first = blockOf(from);
    const last = blockOf(Math.min(to, layout.table.last));
    const { latest } = this;
    const isKept = latest?.layout === layout && latest.at === first && first === last;
    const blocks = isKept ? latest.blocks : await this.readBlocks(layout, first, last, READ_MARGIN * maxBytes);
    return valuesIn(blocks, from, to);
  }

  async readStored(from: number, to: number, maxBytes: number): Promise<BlockRange | undefined> {
    this.writes ??= countLevelWrites(this.path);
    // After more writes than keys, a block may also hold replaced and deleted values.
    const keys = this.layouts.reduce((sum, { table }) => sum + table.last - table.first + 1, 0);
    const layout = this.layouts.find(({ table }) => from <= table.last);
    if ((await this.writes) !== keys || layout === undefined) return undefined;
    const { table, lasts, ends } = layout;
    const lastOf = (block: number): number => table.first + (lasts[block] ?? -1);
    const first = firstWhere(lasts, (last) => table.first + last >= from);
    if (lastOf(first - 1) + 1 !== from) return { last: Math.min(to, lastOf(first)) };
    const start = ends[first - 1] ?? 0;
    const sizes: number[] = [];
    let bytes = 0;
    for (let block = first; block < ends.length && bytes < maxBytes && lastOf(block) <= to; block++) {
      const end = (ends[block] ?? 0) - start;
      sizes.push(end - bytes);
      bytes = end;
    }
    const data = await pooledReads.run(() => withTable(table, (file) => file.read(start, bytes)));
    if (data === undefined || sizes.length === 0 || !areIntact(data, sizes)) return undefined;
    return { last: lastOf(first + sizes.length - 1), blocks: { data, sizes } };
  }

  private async readBlocks(layout: TableLayout, first: number, last: number, maxBytes: number): Promise<Buffer[]> {
    const { table, ends } = layout;
    const start = ends[first - 1] ?? 0;
    const sizes: number[] = [];
    let bytes = 0;
    for (const end of ends.subarray(first, last + 1)) {
      sizes.push(end - start - bytes);
      bytes = end - start;
      if (bytes >= this.storedShare * maxBytes) break;
    }
    const blocks = await pooledReads.run(async () => {
      const stored = await withTable(table, (file) => file.read(start, bytes));
      return stored === undefined ? [] : await openBlocks(stored, sizes, maxBytes);
    });
    if (blocks.length === 0) return blocks;
    const plainBytes = blocks.reduce((sum, block) => sum + block.byteLength, 0);
    this.storedShare = ((ends[first + blocks.length - 1] ?? 0) - start) / plainBytes;
    if (sizes.length === 1 && plainBytes <= KEPT_BLOCK_BYTES) this.latest = { layout, at: first, blocks };
    return blocks;
  }
}

function areIntact(data: Buffer, sizes: readonly number[]): boolean {
  let end = 0;
  return sizes.every((size) => {
    end += size;
    return hasValidChecksum(data, end - size, size - TRAILER_BYTES);
  });
}

const openDescriptor = promisify(open);
const readDescriptor = promisify(read);

/** A FileHandle would cost more than a small read. Closing a file that was only read does not wait for the device. */
async function withTable<Result>(table: LiveTable, use: (file: TableFile) => Promise<Result>): Promise<Result> {
  const descriptor = await openDescriptor(table.path, 'r');
  try {
    return await use(new TableFile({ read: (...range) => readDescriptor(descriptor, ...range) }, table.bytes));
  } finally {
    closeSync(descriptor);
  }
}

/** Returns the newest version of each value, up to the first that is missing or deleted. */
function valuesIn(blocks: readonly Uint8Array[], from: number, to: number): Uint8Array[] {
  const values: Uint8Array[] = [];
  for (const block of blocks)
    for (const entry = new BlockCursor(block); entry.next();) {
      const { index } = entry;
      const next = from + values.length;
      if (index < next) continue;
      if (index > next || index > to || !entry.isPut) return values;
      values.push(entry.value);
    }
  return values;
}
