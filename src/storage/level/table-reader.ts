import { open } from 'node:fs/promises';
import { firstWhere } from '../../base/index.js';
import { type DatabaseReader, logSizesIn, pooledReads } from '../disk/index.js';
import { BlockCursor } from './block-cursor.js';
import { type LiveTable, liveTables } from './manifest.js';
import { dataBlocks, readVerifiedBlock, TableFile } from './table-check.js';

/** The blocks of a table: the last index in each, and each one's position and size. */
interface TableLayout {
  readonly table: LiveTable;
  readonly lasts: readonly number[];
  readonly offsets: readonly number[];
  readonly sizes: readonly number[];
}

/** LevelDB closes a block at 4 KiB, so a much larger one holds a single large record and is not worth keeping. */
const KEPT_BLOCK_BYTES = 16 * 1024;

/**
 * Reads single values from the tables of a closed database. Opening it in LevelDB would verify every block and rewrite
 * the manifest. Returns undefined if a value could also be in a write-ahead log or in a second table.
 */
export async function openTableReader(path: string): Promise<DatabaseReader | undefined> {
  const tables = (await liveTables(path)).sort((left, right) => left.first - right.first);
  const overlaps = tables.some(({ first }, at) => first <= (tables[at - 1]?.last ?? -1));
  if (overlaps || (await logSizesIn(path)).some((bytes) => bytes > 0)) return undefined;
  const layouts: TableLayout[] = [];
  for (const table of tables) {
    const blocks = await withTable(table, (file) => dataBlocks(file, table));
    const lasts = blocks.map(({ to }) => to);
    layouts.push({
      table,
      lasts,
      offsets: blocks.map(({ offset }) => offset),
      sizes: blocks.map(({ bytes }) => bytes),
    });
  }
  return new TableReader(layouts);
}

class TableReader implements DatabaseReader {
  private readonly layouts: readonly TableLayout[];
  /** Reads that follow links between small records, as those of erasures do, often stay within one block. */
  private latest: { readonly layout: TableLayout; readonly at: number; readonly block: Uint8Array } | undefined;

  constructor(layouts: readonly TableLayout[]) {
    this.layouts = layouts;
  }

  async get(index: number): Promise<Uint8Array | undefined> {
    const layout = this.layouts.find(({ table }) => index <= table.last);
    if (layout === undefined) return undefined;
    const at = firstWhere(layout.lasts, (last) => last >= index);
    if (this.latest?.layout === layout && this.latest.at === at) return valueIn(this.latest.block, index);
    const [offset, bytes] = [layout.offsets[at], layout.sizes[at]];
    if (offset === undefined || bytes === undefined) return undefined;
    const block = await pooledReads.run(() =>
      withTable(layout.table, (file) => readVerifiedBlock(file, { offset, bytes })),
    );
    if (block.byteLength <= KEPT_BLOCK_BYTES) this.latest = { layout, at, block };
    return valueIn(block, index);
  }
}

async function withTable<Result>(table: LiveTable, read: (file: TableFile) => Promise<Result>): Promise<Result> {
  const handle = await open(table.path, 'r');
  try {
    return await read(new TableFile(handle, table.bytes));
  } finally {
    await handle.close();
  }
}

function valueIn(block: Uint8Array, index: number): Uint8Array | undefined {
  for (const entry = new BlockCursor(block); entry.next(); )
    if (entry.index === index) return entry.isPut ? entry.value : undefined;
  return undefined;
}
