import { closeSync, open, read } from 'node:fs';
import { promisify } from 'node:util';
import { firstWhere } from '../../base/index.js';
import { type DatabaseReader, logSizesIn, pooledReads } from '../disk/index.js';
import { openBlocks } from './adjacent-blocks.js';
import { BlockCursor } from './block-cursor.js';
import { type LiveTable, liveTables } from './manifest.js';
import { dataBlocks, TableFile, TRAILER_BYTES } from './table-check.js';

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
  return new TableReader(layouts);
}

class TableReader implements DatabaseReader {
  private readonly layouts: readonly TableLayout[];
  /** Reads that follow links between small records, as those of erasures do, often stay within one block. */
  private latest: { readonly layout: TableLayout; readonly at: number; readonly blocks: Buffer[] } | undefined;
  /** The ratio of stored to decompressed bytes in the last read. */
  private storedShare = 1;

  constructor(layouts: readonly TableLayout[]) {
    this.layouts = layouts;
  }

  async get(index: number): Promise<Uint8Array | undefined> {
    return (await this.read(index, index, 1))[0];
  }

  async read(from: number, to: number, maxBytes: number): Promise<Uint8Array[]> {
    const layout = this.layouts.find(({ table }) => from <= table.last);
    if (layout === undefined) return [];
    const blockOf = (index: number): number => firstWhere(layout.lasts, (last) => layout.table.first + last >= index);
    const [first, last] = [blockOf(from), blockOf(Math.min(to, layout.table.last))];
    const { latest } = this;
    const isKept = latest?.layout === layout && latest.at === first && first === last;
    const blocks = isKept ? latest.blocks : await this.readBlocks(layout, first, last, READ_MARGIN * maxBytes);
    return valuesIn(blocks, from, to);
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

const [openDescriptor, readDescriptor] = [promisify(open), promisify(read)];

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
    for (const entry = new BlockCursor(block); entry.next(); ) {
      const { index } = entry;
      const next = from + values.length;
      if (index < next) continue;
      if (index > next || index > to || !entry.isPut) return values;
      values.push(entry.value);
    }
  return values;
}
