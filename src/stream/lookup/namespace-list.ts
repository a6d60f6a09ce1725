import TinyQueue from 'tinyqueue';
import type { TimeSlices } from '../../async/index.ts';
import { counter, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import type { NamespaceFilter } from '../../event/index.ts';
import type { LogBegin } from '../../state-machines/stream/index.ts';
import type { NamespaceCount, NamespaceCursor } from '../base/ports.ts';
import type { EventIndex, Span } from '../event-index/index.ts';
import { NamespaceSearch } from './namespace-search.ts';
import { RecordTally, type TallyOptions } from './namespace-tally.ts';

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
  /** A resumed listing keeps its end, unless retention has removed events, which could hide a name in use. */
  readonly began?: { readonly commitIndex: LogIndex; readonly firstCounter: number };
  /** The caller stops after this many names, unless it is 0. */
  readonly expected?: number;
  /** Each skipped name is deducted. Once it is negative, the listing ends early, and its rows are invalid. */
  readonly budget?: { names: number };
}

/** A listing that skips at most this many names per result needs no search. */
const SKIPPED_PER_NAME = 8;
/** A row is complete only once the merge has seen the next one. */
const LOOKAHEAD = 1;

/**
 * Lists the namespaces that have events, in byte order. The index counts only whole records, so partly included records
 * are scanned, as are unindexed records.
 */
export async function* listNamespaces(
  { first, index }: ListedLog,
  listing: NamespaceListing,
  slices: TimeSlices,
): AsyncGenerator<NamespaceCount> {
  const { log } = index;
  const { namespaces, after, range, began } = listing;
  const { commitIndex } = began?.firstCounter === first.firstCounter ? began : log;
  const { last: to = commitIndex, beforeCounter = Number.POSITIVE_INFINITY } = range ?? {};
  const from = Math.max(range?.first ?? 0, first.index + 1);
  const afterCounter = counter(first.firstCounter - 1);
  const terms = { namespaces, after: Buffer.from(after), afterCounter, beforeCounter, slices };
  const tally = (spans: readonly Span[]): NamespaceCursor => new RecordTally(spans, log, terms);
  const covered = (await index.query(to, (view) => view.tail.index, slices)) ?? 0;
  const indexed = {
    from: await firstWhole({ first, index }, logIndex(from)),
    to: Math.min(covered, beforeCounter === Number.POSITIVE_INFINITY ? to : to - 1),
  };
  if (indexed.from > indexed.to) return yield* merged([tally([{ from, to }])], slices);
  const pages = indexedPages({ first, index }, listing, indexed, terms);
  const edges = [
    { from, to: indexed.from - 1 },
    { from: indexed.to + 1, to },
  ];
  yield* merged([{ next: async () => (await pages.next()).value ?? [] }, tally(edges)], slices);
}

/** Yields no empty page. If the index fails, the remaining names are counted in the log. */
async function* indexedPages(
  { first, index }: ListedLog,
  { namespaces, after, expected, budget }: NamespaceListing,
  span: Span,
  terms: TallyOptions & { readonly slices: TimeSlices },
): AsyncGenerator<readonly NamespaceCount[], undefined> {
  const { slices } = terms;
  const page = { namespaces, after, slices, limit: LIMITS.listedNamespaces as number };
  const remaining = (): typeof terms => ({ ...terms, after: Buffer.from(page.after) });
  let search: NamespaceSearch | undefined;
  for (let listed = 0, skipped = 0; ;) {
    const missing = expected ? expected + LOOKAHEAD - listed : 0;
    page.limit = missing > 0 ? Math.min(missing, LIMITS.listedNamespaces) : LIMITS.listedNamespaces;
    const counted = await index.query(span.to, (view) => view.countNamespaces(page, span, first.firstCounter), slices);
    if (counted === undefined || span.from <= index.log.begin.index) break;
    if (counted.rows.length > 0) yield counted.rows;
    if (counted.through === undefined) return;
    page.after = counted.through;
    listed += counted.rows.length;
    skipped += counted.skipped;
    if (budget !== undefined) budget.names -= counted.skipped;
    if (budget !== undefined && budget.names < 0) return;
    if (namespaces.names !== undefined || skipped <= SKIPPED_PER_NAME * listed) continue;
    if (search?.isCurrent !== true) search = new NamespaceSearch(index, span, remaining());
    const found = await search.within(skipped);
    if (found === undefined || !search.isCurrent) continue;
    const passed = Buffer.from(page.after);
    const rows = found.rows.filter(({ name }) => Buffer.compare(name, passed) > 0);
    if (rows.length > 0) yield rows;
    if (found.isWhole) return;
    page.after = Buffer.from(rows.at(-1)?.name ?? passed).toString();
    [search, listed, skipped] = [undefined, 0, 0];
  }
  const tally = new RecordTally([span], index.log, remaining());
  for (let rows = await tally.next(); rows.length > 0; rows = await tally.next()) yield rows;
  return undefined;
}

/** Skips a record in which the stream starts, because the index counts it in full. */
async function firstWhole({ first, index: { log } }: ListedLog, from: LogIndex): Promise<LogIndex> {
  let next = from;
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
  const places = new TinyQueue<Place>([], (left, right) => Buffer.compare(left.row.name, right.row.name));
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
