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
  return { get: (index) => pooledReads.run(() => lookUp(layouts, index)) };
}

async function lookUp(layouts: readonly TableLayout[], index: number): Promise<Uint8Array | undefined> {
  const layout = layouts.find(({ table }) => index <= table.last);
  if (layout === undefined) return undefined;
  const at = firstWhere(layout.lasts, (last) => last >= index);
  const [offset, bytes] = [layout.offsets[at], layout.sizes[at]];
  if (offset === undefined || bytes === undefined) return undefined;
  return valueIn(await withTable(layout.table, (file) => readVerifiedBlock(file, { offset, bytes })), index);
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
