import { runSliced, type TimeSlices, type Waiter } from '../../../async/index.ts';
import { firstWhere, LIMITS, type LogIndex, logIndex, present, type Work } from '../../../base/index.ts';
import { batchesOf, type EventRow, eventOfRow, type LogRecord, namespacesIn } from '../../../codecs/index.ts';
import { type Event, matchesQuery, type NamespaceFilter, type Query } from '../../../event/index.ts';
import { type LogMatches, UNSLICED } from '../../base/ports.ts';
import type { EventIndex } from '../event-index.ts';
import { FORMS, type Posting, type Span } from '../keys/posting.ts';
import { applyAddedTags } from '../links/tagged-records.ts';
import { BackwardScan } from './backward-scan.ts';
import { ForwardScan } from './forward-scan.ts';
import type { IndexView } from './index-view.ts';
import { inOrder } from './load.ts';
import type { PostingWindow, WindowQuery } from './posting-window.ts';
import { planOf } from './query-plan.ts';
import { BYTES_PER_RECORD, gapRecordsOf, isScanCheaper } from './scan-cost.ts';

export interface SearchOptions {
  readonly backwards?: boolean;
  /** Events up to this counter may be left out. */
  readonly afterCounter?: number;
  /** The caller expects to stop after about this many events. */
  readonly limit?: number;
  readonly slices?: TimeSlices;
  /** Default: `slices`. */
  readonly waiter?: Waiter;
  /** Whether the tags that were added before the search started count. */
  readonly withAddedTags?: boolean | undefined;
}

/** A step whose events are the index's copies, in log order. Only their namespaces have been tested. */
export interface CopiedMatches {
  readonly kind: 'rows';
  readonly rows: readonly EventRow[];
  readonly bytes: number;
  readonly through: LogIndex;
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
/** After a dense window, at most this many times as many records are scanned without consulting the index. */
const STRETCH_MAX = 64;
const FIRST_NAMES = 64;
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
 * If the postings of a window are dense, it scans their records instead. Only if the index cannot count the candidates,
 * because a pattern spans many names and no component key helps, does it alternate between names and a scan, with
 * growing budgets.
 */
export class Search {
  private readonly index: EventIndex;
  private readonly selected: Query;
  private readonly query: WindowQuery;
  private readonly logScan: BackwardScan | ForwardScan;
  private readonly limits: { postings: number; bytes: number; keys: number; events: number | undefined };
  private known: { readonly view: IndexView; readonly window: PostingWindow } | undefined;
  /** The number of bytes that may be scanned without a match before the index is tried. */
  private scanBudget: number;
  private isFollowing = false;
  /** Set if the last window was dense. `all` holds its records, and `stretch` times as many that follow them. */
  private dense: { readonly wanted: Span; readonly all: Span; readonly stretch: number } | undefined;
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
    const postings = Math.min(FIRST_POSTINGS, limit + GROWTH);
    this.limits = { postings, bytes: FIRST_WINDOW_BYTES, keys: FIRST_KEYS, events: options.limit };
    this.scanBudget = this.query.plan.isWide ? LIMITS.readChunkBytes : 0;
  }

  /**
   * Returns the matches at the start of the committed records `from` to `to`, or at their end in a backward search.
   * Rejects with POSITION_REMOVED if retention has removed `from`.
   */
  async next(from: LogIndex, to: LogIndex): Promise<LogMatches> {
    const found = await this.nextStored(from, to);
    return found.kind === 'rows' ? await runSliced(this.query.slices, decoding(found, this.selected)) : found;
  }

  /** Like {@link next}, but does not decode the index's copies. */
  async nextStored(from: LogIndex, to: LogIndex): Promise<LogMatches | CopiedMatches> {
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

  private queryIndex(span: Span): Promise<CopiedMatches | LogRead | undefined> {
    const { index } = this;
    const through = Math.max(span.to, this.linkIndex);
    const step = (view: IndexView): Promise<CopiedMatches | LogRead | undefined> => this.step(view, span);
    const mayScan =
      this.query.plan.isWide || index.isShort({ from: span.from, to: Math.min(span.to, this.startIndex) });
    return mayScan ? index.queryAvailable(through, step) : index.query(through, step, this.waiter);
  }

  /** Frees the postings that were collected for later steps. */
  forget(): void {
    this.known = undefined;
  }

  /** Returns undefined if the span is to be scanned. */
  private async step(view: IndexView, { from, to }: Span): Promise<CopiedMatches | LogRead | undefined> {
    const { query, known } = this;
    const covered = view.tail.index;
    if (!view.covers(from) || covered < this.linkIndex) return undefined;
    if (query.backwards && to > covered) return { kind: 'log', from: covered + 1, to };
    const dense = this.denseRead({ from, to });
    if (dense !== undefined) return dense;
    const isCurrent = known !== undefined && view.hasPostingsOf(known.view);
    const window =
      isCurrent && known.window.covers(query.backwards ? to : from)
        ? known.window
        : await this.collect(view, { from, to: Math.min(to, covered) });
    if (window === undefined) return undefined;
    if (this.dense !== undefined) return this.denseRead(overlapOf({ from, to }, this.dense.wanted));
    const span = overlapOf({ from, to }, window.span);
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
    const window = await view.postings(query, span, {
      ...limits,
      keys,
      names: Math.max(FIRST_NAMES, limits.postings / 2),
    });
    limits.events = undefined;
    limits.postings = Math.min(POSTINGS_MAX, limits.postings * GROWTH);
    limits.bytes = Math.min(LIMITS.readChunkBytes, limits.bytes * GROWTH);
    this.dense = window && this.denseRecords(window);
    this.known = window && !this.dense ? { view, window } : undefined;
    if (window === undefined) {
      this.scanBudget = limits.keys * BYTES_PER_KEY;
      limits.keys *= GROWTH;
    }
    return window;
  }

  private denseRecords({ postings, span, isCrowded }: PostingWindow): Search['dense'] {
    if (!(isCrowded && postings.length === 1) && !isScanCheaper(postings, this.index.log)) return undefined;
    const [step, end] = this.query.backwards ? [-1, span.from] : [1, span.to];
    const nearest = postings[0]?.index ?? end;
    const farthest = postings.at(-1)?.index ?? end;
    const stretch = Math.min(STRETCH_MAX, this.dense === undefined ? 1 : GROWTH * this.dense.stretch);
    const length = step * (farthest - nearest) + 1;
    const hasEnded = step * (end - farthest) >= length;
    let missing = this.wanted;
    const lastWanted = postings.find(({ first, count }) => {
      if (first > this.query.afterCounter) missing -= count;
      return missing <= 0;
    });
    const through = (last: number): Span => ({ from: Math.min(nearest, last), to: Math.max(nearest, last) });
    const all = through(hasEnded ? farthest : farthest + step * stretch * length);
    return { wanted: through(lastWanted?.index ?? farthest), all, stretch };
  }

  /** Returns the start of a span if it is dense. A page then reads only the records that it wants. */
  private denseRead(span: Span): LogRead | undefined {
    const start = this.query.backwards ? span.to : span.from;
    const found =
      this.dense && [this.dense.wanted, this.dense.all].find(({ from, to }) => from <= start && start <= to);
    return found && { kind: 'log', ...overlapOf(span, found) };
  }

  /**
   * Reads the index's copies of the events in the first records of a span. If those records have no copies, returns
   * their range to read from the log.
   */
  private async fetch(view: IndexView, postings: Posting[], span: Span): Promise<CopiedMatches | LogRead> {
    const { backwards, slices } = this.query;
    const start = firstWhere(postings, ({ index }) => (backwards ? index <= span.to : index >= span.from));
    const end = firstWhere(postings, ({ index }) => (backwards ? index < span.from : index > span.to));
    const copiedEnd = endOfCopies(postings, start, end);
    if (copiedEnd === start && start < end) return nearbyRecords(postings, start, end, gapRecordsOf(this.index.log));
    const copies = view.copies({ namespaces: this.selected.namespaces, afterCounter: 0 });
    let at = start;
    for (let isReserved = false; at < copiedEnd; at++) {
      const posting = present(postings[at], 'posting position out of range');
      const hasEnough = copies.rows.length >= this.wanted && posting.form === FORMS.ids;
      if ((hasEnough || copies.bytes >= LIMITS.readResponseBytes) && posting.index !== postings[at - 1]?.index) break;
      if (copies.bytes > UNRESERVED_BYTES && !isReserved) {
        isReserved = true;
        await slices.reserve?.();
      }
      const adding = copies.add(posting);
      if (!(adding instanceof Promise ? await adding : adding)) {
        postings[at] = { ...posting, form: FORMS.log };
        return await this.fetch(view, postings, span);
      }
      if ((at - start) % COPIES_AT_ONCE === COPIES_AT_ONCE - 1 && slices.isDue) await slices.next();
    }
    const rest = at < end ? postings[at]?.index : undefined;
    const through = backwards ? (rest ?? span.from - 1) + 1 : (rest ?? span.to + 1) - 1;
    this.wanted *= GROWTH;
    return { kind: 'rows', rows: inOrder(copies.rows), bytes: copies.bytes, through: logIndex(through) };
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
    const found = { kind: 'records', records, through } as const;
    return span.from < this.linkIndex ? await applyAddedTags(this.index.links, found, this.selected, slices) : found;
  }
}

/** Whether a search of a long span waits for a missing index. Other searches cost no more without it. */
export function needsIndex(query: Query): boolean {
  return !planOf(query).isWide;
}

function overlapOf(left: Span, right: Span): Span {
  return { from: Math.max(left.from, right.from), to: Math.min(left.to, right.to) };
}

function* decoding({ rows, bytes, through }: CopiedMatches, query: Query): Work<LogMatches> {
  const events: Event[] = [];
  for (const [at, row] of rows.entries()) {
    const event = eventOfRow(row);
    // If the query has no items (tag or type terms), the namespace has already been tested.
    if (query.items === undefined || matchesQuery(query, event)) events.push(event);
    if (at % COPIES_AT_ONCE === COPIES_AT_ONCE - 1) yield;
  }
  return { kind: 'events', events, bytes, through };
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
  for (const record of records) {
    const [batch] = record.kind === 'events' ? batchesOf(record) : [];
    const names = batch === undefined ? [] : namespacesIn(batch.body, left);
    if (names.some((name) => namespaces.matches(name))) return true;
    left -= names.length;
    if (left === 0) break;
  }
  return false;
}
