/** Finds out whether the index has names with a leading dot. Such names are rare, and no key lists them. */
import type { TimeSlices } from '../../../async/index.js';
import { LEADING_DOT, type NamespaceFilter } from '../../../event/index.js';
import { isNamespaceKey, keyRangesOf, textOf } from '../keys/keys.js';
import type { IndexTree } from '../tree/index-tree.js';
import type { MemoryTable } from '../tree/memory-table.js';
import type { RunFile } from '../tree/run-file.js';

const POSTINGS_AT_ONCE = 1024;

/** Files never change and tables only grow, so later searches and retries skip what has no such name. */
const undottedFiles = new WeakSet<RunFile>();
const undottedPostings = new WeakMap<MemoryTable, number>();

const isDotted = (key: string): boolean => isNamespaceKey(key) && LEADING_DOT.test(key);

/** False proves that the filter matches no indexed name with a leading dot. An erased event can make it true. */
export async function matchesDotted(tree: IndexTree, filter: NamespaceFilter, slices: TimeSlices): Promise<boolean> {
  const { runs, frozen, active } = tree;
  const ranges = keyRangesOf(filter);
  for (const table of [frozen ?? [], active].flat()) if (await matchesInTable(table, filter, slices)) return true;
  for (const file of runs.flatMap(({ files }) => files)) {
    const { firstKey, lastKey } = file.entry;
    const overlaps = ranges.some(({ from, end }) => lastKey >= from && firstKey < end);
    if (overlaps && (await matchesInFile(file, filter, slices))) return true;
  }
  return false;
}

async function matchesInTable(table: MemoryTable, filter: NamespaceFilter, slices: TimeSlices): Promise<boolean> {
  for (let at = undottedPostings.get(table) ?? 0; at < table.postingCount; ) {
    const end = Math.min(table.postingCount, at + POSTINGS_AT_ONCE);
    const dotted: string[] = [];
    table.visitAdded(at, (key) => void (isDotted(key) && dotted.push(key)), end);
    if (dotted.some((key) => filter.matches(textOf(key)))) return true;
    if (dotted.length === 0 && at === (undottedPostings.get(table) ?? 0)) undottedPostings.set(table, end);
    at = end;
    if (slices.isDue) await slices.next();
  }
  return false;
}

async function matchesInFile(file: RunFile, filter: NamespaceFilter, slices: TimeSlices): Promise<boolean> {
  if (undottedFiles.has(file)) return false;
  let isUndotted = true;
  for await (const chunk of file.leafChunks())
    for (const leaf of file.leavesIn(chunk)) {
      for (let row = 0; row < leaf.rows; row++) {
        const key = leaf.key(row);
        if (!isDotted(key)) continue;
        if (filter.matches(textOf(key))) return true;
        isUndotted = false;
      }
      if (slices.isDue) await slices.next();
    }
  if (isUndotted) undottedFiles.add(file);
  return false;
}
