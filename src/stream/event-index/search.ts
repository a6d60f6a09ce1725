import { runSliced, type TimeSlices, type Waiter } from '../../async/index.js';
import { firstWhere, LIMITS, type LogIndex, logIndex, present, type Work } from '../../base/index.js';
import { type Event, matchesQuery, type NamespaceFilter, type Query, readBatch } from '../../event/index.js';
import { type EventRow, eventOfRow, type LogRecord, namespacesIn, plainSizeOf } from '../../wire/index.js';
import { type LogMatches, UNSLICED } from '../ports.js';
import { BackwardScan } from './backward-scan.js';
import type { EventIndex } from './event-index.js';
import { ForwardScan } from './forward-scan.js';
import type { IndexView } from './index-view.js';
import { inOrder } from './load.js';
import { FORMS, type Posting, type Span } from './posting.js';
import type { PostingWindow, WindowQuery } from './posting-window.js';
import { planOf } from './query-plan.js';

export interface SearchOptions {
  readonly backwards?: boolean;
  /** Events up to this counter may be left out. */
  readonly afterCounter?: number;
  /** The caller expects to stop after about this many events. */
  readonly limit?: number;
  readonly slices?: TimeSlices;
  /** @internal Default: `slices`. */
  readonly waiter?: Waiter;
  /** @internal Whether the tags that were added before the search started count. */
  readonly withAddedTags?: boolean | undefined;
}

/** These records must be read from the log. */
interface LogRead extends Span {
  readonly kind: 'log';
}

/** The limits of a window start small, and grow by this factor while the search continues. */
const GROWTH = 4;
const FIRST_POSTINGS = 256;
const POSTINGS_MAX = 16_384;
const FIRST_KEYS = 256;
const FIRST_WINDOW_BYTES = 64 * 1024;
/** Scanning this much log costs about as much as examining one key, which can mean reading a leaf. */
const BYTES_PER_KEY = 2048;
/** The cost of a scanned record in addition to its bytes. */
const BYTES_PER_RECORD = 256;
/** Reading this much log between two wanted records costs less than a second read. */
const GAP_BYTES = 16 * 1024;
/** A scan is worthwhile if at least one of this many sampled namespaces matches. */
const SAMPLED_NAMES = 16;
/** A search that has reached the end of the log scans up to this many new records, which are still cached. */
const FOLLOWED_RECORDS = 64;
/** A step that reads fewer bytes of copies than this needs no reserved memory. */
const UNRESERVED_BYTES = 16 * 1024;
const COPIES_AT_ONCE = 32;

/**
 * Finds the events of a query, one step at a time. It uses the index, and scans what the index does not cover.
 *
 * If a pattern spans many names, a scan may be cheaper. The search then alternates between the index and a scan, with
 * growing budgets, and keeps scanning for as long as it finds matches. That costs a small multiple of the better
 * choice.
 */
export class Search {
  private readonly index: EventIndex;
  private readonly selected: Query;
  private readonly query: WindowQuery;
  private readonly logScan: BackwardScan | ForwardScan;
  private readonly limits: { postings: number; bytes: number; keys: number };
  private known: { readonly view: IndexView; readonly window: PostingWindow } | undefined;
  /** The number of bytes that may be scanned without a match before the index is tried. */
  private scanBudget: number;
  private isFollowing = false;
  private readonly waiter: Waiter;
  /** The end of the log when the search began. Scanning later records costs no more than appending them did. */
  private readonly startIndex: number;
  /** The last link record that the search must observe, or 0. */
  private readonly linkIndex: number;
  /** A step stops looking up ids once it has found this many events. */
  private wanted: number;

  constructor(index: EventIndex, selected: Query, options: SearchOptions = {}) {
    const { backwards = false, afterCounter = 0, limit = FIRST_POSTINGS, slices = UNSLICED } = options;
    this.index = index;
    this.selected = selected;
    this.startIndex = index.log.commitIndex;
    this.waiter = options.waiter ?? slices;
    this.wanted = Math.max(1, limit);
    this.linkIndex = options.withAddedTags ? index.links.lastIndex : 0;
    this.query = { plan: planOf(selected), backwards, afterCounter, slices, withLinks: this.linkIndex > 0 };
    this.logScan = backwards ? new BackwardScan(index.log) : new ForwardScan(index.log);
    this.limits = { postings: Math.min(FIRST_POSTINGS, limit + GROWTH), bytes: FIRST_WINDOW_BYTES, keys: FIRST_KEYS };
    this.scanBudget = this.query.plan.isWide ? LIMITS.readChunkBytes : 0;
  }

  /**
   * Returns the matches at the start of the committed records `from` to `to`, or at their end in a backward search.
   * Rejects with POSITION_REMOVED if retention has removed `from`.
   */
  async next(from: LogIndex, to: LogIndex): Promise<LogMatches> {
    const { index } = this;
    const span = { from, to: Math.min(to, index.log.commitIndex) };
    const scans = this.scanBudget > 0 || (this.isFollowing && span.to - from < FOLLOWED_RECORDS);
    const step = scans ? undefined : await this.queryIndex(span);
    // The index drops removed records silently, so fall back to the log, which reports them.
    const valid = from > index.log.begin.index ? step : undefined;
    const found = valid === undefined || valid.kind === 'log' ? await this.scan(valid ?? span) : valid;
    this.isFollowing = !this.query.backwards && found.through === span.to;
    if (this.isFollowing) this.forget();
    return found;
  }

  private queryIndex(span: Span): Promise<LogMatches | LogRead | undefined> {
    const { index } = this;
    const through = Math.max(span.to, this.linkIndex);
    const step = (view: IndexView): Promise<LogMatches | LogRead | undefined> => this.step(view, span);
    const mayScan =
      this.query.plan.isWide || index.isShort({ from: span.from, to: Math.min(span.to, this.startIndex) });
    return mayScan ? index.queryAvailable(through, step) : index.query(through, step, this.waiter);
  }

  /** Frees the postings that were collected for later steps. */
  forget(): void {
    this.known = undefined;
  }

  /** Returns undefined if the span is to be scanned. */
  private async step(view: IndexView, { from, to }: Span): Promise<LogMatches | LogRead | undefined> {
    const { query, known } = this;
    const covered = view.tail.index;
    if (!view.covers(from) || covered < this.linkIndex) return undefined;
    if (query.backwards && to > covered) return { kind: 'log', from: covered + 1, to };
    const isCurrent = known !== undefined && view.hasPostingsOf(known.view);
    const window =
      isCurrent && known.window.covers(query.backwards ? to : from)
        ? known.window
        : await this.collect(view, { from, to: Math.min(to, covered) });
    if (window === undefined) return undefined;
    const span = { from: Math.max(from, window.span.from), to: Math.min(to, window.span.to) };
    const found = await this.fetch(view, window.postings, span);
    const through = found.kind === 'log' ? found[query.backwards ? 'from' : 'to'] : found.through;
    // Copy the window's payloads only if a later step needs them. A small query ends with its first step.
    if (!window.covers(through + (query.backwards ? -1 : 1))) this.forget();
    else if (window !== known?.window) window.detach();
    return found;
  }

  /** Returns undefined if there are too many keys, and allows a scan in that case. */
  private async collect(view: IndexView, span: Span): Promise<PostingWindow | undefined> {
    const { query, limits } = this;
    if (limits.postings > FIRST_POSTINGS) await query.slices.reserve?.();
    // Recent records are cheap to scan, so examine only a few keys if the span is short.
    const keys = Math.min(limits.keys, (span.to - span.from + 1) * (limits.keys / SAMPLED_NAMES));
    const window = await view.postings(query, span, { ...limits, keys });
    limits.postings = Math.min(POSTINGS_MAX, limits.postings * GROWTH);
    limits.bytes = Math.min(LIMITS.readChunkBytes, limits.bytes * GROWTH);
    this.known = window && { view, window };
    if (window === undefined) {
      this.scanBudget = limits.keys * BYTES_PER_KEY;
      limits.keys *= GROWTH;
    }
    return window;
  }

  /**
   * Reads the index's copies of the events in the first records of a span. If those records have no copies, returns
   * their range to read from the log.
   */
  private async fetch(view: IndexView, postings: readonly Posting[], span: Span): Promise<LogMatches | LogRead> {
    const { backwards, slices } = this.query;
    const start = firstWhere(postings, ({ index }) => (backwards ? index <= span.to : index >= span.from));
    const end = firstWhere(postings, ({ index }) => (backwards ? index < span.from : index > span.to));
    const copiedEnd = endOfCopies(postings, start, end);
    if (copiedEnd === start && start < end) return nearbyRecords(postings, start, end, this.gapRecords);
    const rows: EventRow[] = [];
    let [at, bytes, isReserved] = [start, 0, false];
    for (; at < copiedEnd; at++) {
      const posting = present(postings[at], 'posting position out of range');
      const isFull = bytes >= LIMITS.readResponseBytes || (rows.length >= this.wanted && posting.form === FORMS.ids);
      if (isFull && posting.index !== postings[at - 1]?.index) break;
      if (bytes > UNRESERVED_BYTES && !isReserved) {
        isReserved = true;
        await slices.reserve?.();
      }
      const copies = view.copiesOf(posting);
      for (const row of copies instanceof Promise ? await copies : copies) {
        rows.push(row);
        bytes += row.end - row.start + row.namespace.length;
      }
      if ((at - start) % COPIES_AT_ONCE === COPIES_AT_ONCE - 1 && slices.isDue) await slices.next();
    }
    const rest = at < end ? postings[at]?.index : undefined;
    const through = backwards ? (rest ?? span.from - 1) + 1 : (rest ?? span.to + 1) - 1;
    this.wanted *= GROWTH;
    const events = await runSliced(slices, decoding(inOrder(rows), this.selected));
    return { kind: 'events', events, bytes, through: logIndex(through) };
  }

  /** The number of records that hold {@link GAP_BYTES} on average. */
  private get gapRecords(): number {
    const { storedBytes, commitIndex, begin } = this.index.log;
    return Math.floor(GAP_BYTES / (BYTES_PER_RECORD + storedBytes / Math.max(1, commitIndex - begin.index)));
  }

  /** Like {@link next}, but always reads the log. */
  async scan(span: Span): Promise<LogMatches> {
    const { backwards, slices } = this.query;
    await slices.reserve?.();
    const records = await this.logScan.read(span);
    // Sampling tests only namespaces, so it cannot show that a type or tag is common.
    const isSampled = this.selected.items === undefined || this.query.plan.isWide;
    if (this.scanBudget > 0 && !this.isFollowing && !(isSampled && sampleMatches(records, this.selected.namespaces)))
      for (const { bytes } of records) this.scanBudget -= BYTES_PER_RECORD + bytes.byteLength;
    const { index: through } = present(records.at(backwards ? 0 : -1), 'a log read returned no records');
    const events = span.from < this.linkIndex && (await this.index.links.matchesIn(records, this.selected, slices));
    if (!events) return { kind: 'records', records, through };
    return { kind: 'events', events, bytes: records.reduce((sum, record) => sum + plainSizeOf(record), 0), through };
  }
}

/** Whether a search of a long span waits for a missing index. Other searches cost no more without it. */
export function needsIndex(query: Query): boolean {
  return !planOf(query).isWide;
}

function* decoding(rows: readonly EventRow[], query: Query): Work<Event[]> {
  const events: Event[] = [];
  for (const [at, row] of rows.entries()) {
    const event = eventOfRow(row);
    // If the query has no items (tag or type terms), the keys are namespaces that already match, so the event needs no
    // test.
    if (query.items === undefined || matchesQuery(query, event)) events.push(event);
    if (at % COPIES_AT_ONCE === COPIES_AT_ONCE - 1) yield;
  }
  return events;
}

/**
 * Returns the position at which the postings of the first record that must be read from the log start, or `end` if
 * there is no such record.
 */
function endOfCopies(postings: readonly Posting[], start: number, end: number): number {
  let recordStart = start;
  for (let at = start; at < end; at++) {
    if (postings[at]?.index !== postings[recordStart]?.index) recordStart = at;
    if (postings[at]?.form === FORMS.log) return recordStart;
  }
  return end;
}

/**
 * Returns the record of the first posting, together with the later records that are at most `gap` records apart and
 * must also be read from the log.
 */
function nearbyRecords(postings: readonly Posting[], start: number, end: number, gap: number): LogRead {
  const { index: first } = present(postings[start], 'posting position out of range');
  let last = first;
  for (const { index, form } of postings.slice(start, Math.min(end, start + FIRST_POSTINGS))) {
    if (Math.abs(index - last) > 1 + gap) break;
    if (form === FORMS.log) last = index;
  }
  return { kind: 'log', from: Math.min(first, last), to: Math.max(first, last) };
}

function sampleMatches(records: readonly LogRecord[], namespaces: NamespaceFilter): boolean {
  let left = SAMPLED_NAMES;
  for (const { kind, payload } of records) {
    const batch = kind === 'events' ? readBatch(payload, 0) : undefined;
    const names = batch === undefined || batch.header.count === 0 ? [] : namespacesIn(batch.body, left);
    if (names.some((name) => namespaces.matches(name))) return true;
    left -= names.length;
    if (left === 0) break;
  }
  return false;
}
