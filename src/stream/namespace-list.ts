import type { TimeSlices } from '../async/index.js';
import { counter, LIMITS, type LogIndex, logIndex, MinHeap } from '../base/index.js';
import type { NamespaceFilter } from '../event/index.js';
import type { LogBegin } from '../machine/stream/index.js';
import type { EventIndex, Span } from './event-index/index.js';
import { RecordTally } from './namespace-tally.js';
import type { NamespaceCount, NamespaceCursor } from './ports.js';

export interface ListedLog {
  /** The start of the stream as readers see it. */
  readonly first: LogBegin;
  readonly index: EventIndex;
}

export interface NamespaceListing {
  readonly namespaces: NamespaceFilter;
  /** Start after this name. An empty string starts with the first name. */
  readonly after: string;
  /**
   * Count only the events in these records, and in the last record only the events before a counter. Default: all
   * committed records.
   */
  readonly range?: { readonly first: LogIndex; readonly last: LogIndex; readonly beforeCounter: number } | undefined;
}

/**
 * Lists the namespaces that have events, in byte order. The index counts only whole records, so partly included records
 * are scanned, as are unindexed records.
 */
export async function* listNamespaces(
  { first, index }: ListedLog,
  { namespaces, after, range }: NamespaceListing,
  slices: TimeSlices,
): AsyncGenerator<NamespaceCount> {
  const { log } = index;
  const { last: to = log.commitIndex, beforeCounter = Number.POSITIVE_INFINITY } = range ?? {};
  const from = Math.max(range?.first ?? 0, first.index + 1);
  const afterCounter = counter(first.firstCounter - 1);
  const tally = (spans: readonly Span[], name: string): NamespaceCursor =>
    new RecordTally(spans, log, { namespaces, after: Buffer.from(name), afterCounter, beforeCounter, slices });
  const covered = (await index.query(to, (view) => view.countableThrough(first.firstCounter))) ?? 0;
  const indexed = {
    from: Math.max(from, await firstWhole({ first, index })),
    to: Math.min(covered, beforeCounter === Number.POSITIVE_INFINITY ? to : to - 1),
  };
  if (indexed.from > indexed.to) return yield* merged([tally([{ from, to }], after)], slices);
  let listed = after;
  let fallback: NamespaceCursor | undefined;
  const next = async (): Promise<readonly NamespaceCount[]> => {
    if (fallback !== undefined) return await fallback.next();
    const rows = await index.query(indexed.to, (view) =>
      view.countNamespaces({ namespaces, after: listed, slices }, indexed, first.firstCounter),
    );
    if (rows === undefined || indexed.from <= log.begin.index) {
      fallback = tally([indexed], listed);
      return await fallback.next();
    }
    listed = Buffer.from(rows.at(-1)?.name ?? listed).toString();
    return rows;
  };
  yield* merged(
    [
      { next },
      tally(
        [
          { from, to: indexed.from - 1 },
          { from: indexed.to + 1, to },
        ],
        after,
      ),
    ],
    slices,
  );
}

/** Finds the first fully retained record. The stream may start within a record, which the index counts in full. */
async function firstWhole({ first, index: { log } }: ListedLog): Promise<LogIndex> {
  let next = logIndex(first.index + 1);
  while (first.firstCounter > 1 && next <= log.commitIndex) {
    const [record] = await log.read(next, next, LIMITS.readChunkBytes);
    if (record === undefined || record.firstCounter >= first.firstCounter) break;
    next = logIndex(next + 1);
  }
  return next;
}

interface Place {
  readonly cursor: NamespaceCursor;
  readonly row: NamespaceCount;
  readonly rows: readonly NamespaceCount[];
  readonly at: number;
}

/** Merges the cursors into one row per namespace. The cursors may cover parts of the log in any order. */
async function* merged(cursors: readonly NamespaceCursor[], slices: TimeSlices): AsyncGenerator<NamespaceCount> {
  const places = new MinHeap<Place>((left, right) => Buffer.compare(left.row.name, right.row.name));
  const advance = async (cursor: NamespaceCursor, rows: readonly NamespaceCount[], at: number): Promise<void> => {
    const [current, position] = at < rows.length ? [rows, at] : [await cursor.next(), 0];
    const row = current[position];
    if (row !== undefined) places.push({ cursor, row, rows: current, at: position });
  };
  for (const cursor of cursors) await advance(cursor, [], 0);
  let merged: NamespaceCount | undefined;
  for (let place = places.pop(); place !== undefined; place = places.pop()) {
    if (merged !== undefined && Buffer.compare(merged.name, place.row.name) !== 0) {
      yield merged;
      if (slices.isDue) await slices.next();
      merged = undefined;
    }
    merged = merged === undefined ? place.row : joined(merged, place.row);
    await advance(place.cursor, place.rows, place.at + 1);
  }
  if (merged !== undefined) yield merged;
}

function joined(left: NamespaceCount, right: NamespaceCount): NamespaceCount {
  const first = left.first.counter < right.first.counter ? left.first : right.first;
  const last = left.last.counter > right.last.counter ? left.last : right.last;
  return { name: left.name, count: left.count + right.count, first, last };
}
