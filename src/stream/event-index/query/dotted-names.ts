/** Finds the indexed names with a leading dot. Such names are rare, and no key lists them. */
import type { TimeSlices } from '../../../async/index.ts';
import { LEADING_DOT, type NamespaceFilter } from '../../../event/index.ts';
import { isNamespaceKey, keyRangesOf, textOf } from '../keys/keys.ts';
import type { IndexTree } from '../tree/index-tree.ts';
import type { MemoryTable } from '../tree/memory-table.ts';
import type { RunFile } from '../tree/run-file.ts';

const POSTINGS_AT_ONCE = 1024;
const NAMES_MAX = 1024;

/** Files never change and tables only grow, so later searches and retries skip what has no such name. */
const undottedFiles = new WeakSet<RunFile>();
const undottedPostings = new WeakMap<MemoryTable, number>();

const isDotted = (key: string): boolean => isNamespaceKey(key) && LEADING_DOT.test(key);

/** The names that a filter matches, or undefined if there are too many. Their events may be erased or removed. */
export async function dottedNames(
  { runs, frozen, active }: IndexTree,
  filter: NamespaceFilter,
  slices: TimeSlices,
): Promise<Set<string> | undefined> {
  const ranges = keyRangesOf(filter);
  const files = runs
    .flatMap((run) => run.files)
    .filter(({ entry }) => ranges.some(({ from, end }) => entry.lastKey >= from && entry.firstKey < end));
  const names = new Set<string>();
  for (const source of [...[frozen ?? [], active].flat().map(dottedInTable), ...files.map(dottedInFile)])
    for await (const keys of source) {
      for (const name of keys.map(textOf)) if (filter.matches(name)) names.add(name);
      if (names.size > NAMES_MAX) return undefined;
      if (slices.isDue) await slices.next();
    }
  return names;
}

function* dottedInTable(table: MemoryTable): Generator<string[]> {
  for (let at = undottedPostings.get(table) ?? 0; at < table.postingCount;) {
    const end = Math.min(table.postingCount, at + POSTINGS_AT_ONCE);
    const dotted: string[] = [];
    table.visitAdded(at, (key) => void (isDotted(key) && dotted.push(key)), end);
    if (dotted.length === 0 && at === (undottedPostings.get(table) ?? 0)) undottedPostings.set(table, end);
    at = end;
    yield dotted;
  }
}

async function* dottedInFile(file: RunFile): AsyncGenerator<string[]> {
  if (undottedFiles.has(file)) return;
  let isUndotted = true;
  for await (const chunk of file.leafChunks())
    for (const leaf of file.leavesIn(chunk)) {
      const dotted = Array.from({ length: leaf.rows }, (_, row) => leaf.key(row)).filter(isDotted);
      isUndotted &&= dotted.length === 0;
      yield dotted;
    }
  if (isUndotted) undottedFiles.add(file);
}
