import type { TimeSlices } from '../../async/index.js';
import { firstWhere, LIMITS, type LogIndex, logIndex, present } from '../../base/index.js';
import { type Event, type NamespaceFilter, readBatch } from '../../event/index.js';
import { type LogRecord, namespacesIn } from '../../wire/index.js';
import { type LogMatches, UNSLICED } from '../ports.js';
import { BackwardScan } from './backward-scan.js';
import type { EventIndex } from './event-index.js';
import { ForwardScan } from './forward-scan.js';
import type { IndexTree } from './index-tree.js';
import { keyRangesOf } from './keys.js';
import type { Posting, Span } from './posting.js';
import { PostingWindow, type WindowQuery } from './posting-window.js';

export interface SearchOptions {
  readonly backwards?: boolean;
  /** Events up to this counter may be left out. */
  readonly afterCounter?: number;
  /** The caller expects to stop after about this many events. */
  readonly limit?: number;
  readonly turns?: TimeSlices;
}

/** These records must be read from the log. */
interface LogRead extends Span {
  readonly kind: 'log';
}

/** The limits of a window start small, and grow by this factor while the search continues. */
const GROWTH = 4;
const FIRST_POSTINGS = 256;
const POSTINGS_MAX = 16_384;
const FIRST_NAMES = 1024;
/** Scanning this much log costs about as much as examining one name in the index. */
const BYTES_PER_NAME = 256;
/** A scan pays off if one of this many sampled namespaces matches. */
const SAMPLED_NAMES = 16;
/** A search that has reached the end of the log scans up to this many new records, which are still cached. */
const FOLLOWED_RECORDS = 64;
/** A step that reads fewer bytes of copies than this needs no reserved memory. */
const UNRESERVED_BYTES = 16 * 1024;
const COPIES_AT_ONCE = 32;

/**
 * Finds the events of some namespaces, one step at a time. It uses the index, and scans what the index does not cover.
 *
 * If a pattern spans many names, a scan may be cheaper. The search then alternates between both with growing budgets,
 * and keeps scanning for as long as it finds matches. That costs a small multiple of the better choice.
 */
export class Search {
  private readonly index: EventIndex;
  private readonly query: WindowQuery;
  private readonly logScan: BackwardScan | ForwardScan;
  private readonly limits: { postings: number; names: number };
  private known: { readonly tree: IndexTree; readonly window: PostingWindow } | undefined;
  /** The number of bytes that may be scanned without a match before the index is tried. */
  private scanBudget: number;
  private isFollowing = false;

  constructor(index: EventIndex, namespaces: NamespaceFilter, options: SearchOptions = {}) {
    const { backwards = false, afterCounter = 0, limit = FIRST_POSTINGS, turns = UNSLICED } = options;
    this.index = index;
    this.query = { namespaces, ranges: keyRangesOf(namespaces), backwards, afterCounter, turns };
    this.logScan = backwards ? new BackwardScan(index.log) : new ForwardScan(index.log);
    this.limits = { postings: Math.min(FIRST_POSTINGS, limit + GROWTH), names: FIRST_NAMES };
    this.scanBudget = namespaces.prefixes.includes('') ? LIMITS.readChunkBytes : 0;
  }

  /**
   * Returns the matches at the start of the committed records `from` to `to`, or at their end in a backward search.
   * Rejects with POSITION_REMOVED if retention has removed `from`.
   */
  async next(from: LogIndex, to: LogIndex): Promise<LogMatches> {
    const { index } = this;
    const span = { from, to: Math.min(to, index.log.commitIndex) };
    const scans = this.scanBudget > 0 || (this.isFollowing && span.to - from < FOLLOWED_RECORDS);
    const step = scans ? undefined : await index.query(span.to, (tree) => this.step(tree, span));
    // The index drops removed records silently, so fall back to the log, which reports them.
    const valid = from > index.log.begin.index ? step : undefined;
    const found = valid === undefined || valid.kind === 'log' ? await this.scan(valid ?? span) : valid;
    this.isFollowing = !this.query.backwards && found.through === span.to;
    if (this.isFollowing) this.forget();
    return found;
  }

  /** Frees the postings that were collected for later steps. */
  forget(): void {
    this.known = undefined;
  }

  /** Returns undefined if the span is to be scanned. */
  private async step(tree: IndexTree, { from, to }: Span): Promise<LogMatches | LogRead | undefined> {
    const { query, limits, known } = this;
    const covered = tree.tail.index;
    if (from > covered || from <= this.index.log.begin.index) return undefined;
    if (query.backwards && to > covered) return { kind: 'log', from: covered + 1, to };
    let window = known?.tree === tree && known.window.covers(query.backwards ? to : from) ? known.window : undefined;
    if (window === undefined) {
      if (limits.postings > FIRST_POSTINGS) await query.turns.reserve?.();
      // Recent records are cheap to scan, so few names are worth examining for a short span.
      const names = Math.min(limits.names, (to - from + 1) * (limits.names / SAMPLED_NAMES));
      window = await PostingWindow.collect(
        tree,
        query,
        { from, to: Math.min(to, covered) },
        { postings: limits.postings, names },
      );
      limits.postings = Math.min(POSTINGS_MAX, limits.postings * GROWTH);
      this.known = window && { tree, window };
    }
    if (window !== undefined)
      return await this.fetch(tree, window.postings, {
        from: Math.max(from, window.span.from),
        to: Math.min(to, window.span.to),
      });
    this.scanBudget = limits.names * BYTES_PER_NAME;
    limits.names *= GROWTH;
    return undefined;
  }

  /** Reads the copies of the first records in a span, or returns the records that have none. */
  private async fetch(tree: IndexTree, postings: readonly Posting[], span: Span): Promise<LogMatches | LogRead> {
    const { backwards, turns } = this.query;
    const start = firstWhere(postings, ({ index }) => (backwards ? index <= span.to : index >= span.from));
    const end = firstWhere(postings, ({ index }) => (backwards ? index < span.from : index > span.to));
    const { copies, bytes, rest } = copiesAmong(postings, start, end);
    if (copies.length === 0 && rest !== undefined) return adjacentRecords(postings, start, end);
    if (bytes > UNRESERVED_BYTES) await turns.reserve?.();
    const events: Event[] = [];
    let read = 0;
    for (const copy of copies) {
      const found = tree.events(copy);
      for (const event of found instanceof Promise ? await found : found) events.push(event);
      if (++read % COPIES_AT_ONCE === 0 && turns.isDue) await turns.next();
    }
    events.sort((left, right) => left.id.counter - right.id.counter);
    const through = backwards ? (rest ?? span.from - 1) + 1 : (rest ?? span.to + 1) - 1;
    return { kind: 'events', events, bytes, through: logIndex(through) };
  }

  /** Like {@link next}, but always reads the log. */
  async scan(span: Span): Promise<LogMatches> {
    const { backwards, turns, namespaces } = this.query;
    await turns.reserve?.();
    const records = await this.logScan.read(span);
    if (this.scanBudget > 0 && !this.isFollowing && !sampleMatches(records, namespaces))
      for (const { bytes } of records) this.scanBudget -= BYTES_PER_NAME + bytes.byteLength;
    const { index: through } = present(records.at(backwards ? 0 : -1), 'a log read returned no records');
    return { kind: 'records', records, through };
  }
}

/** Takes the postings of whole records while they have copies and fit into a step. `rest` is the next record. */
function copiesAmong(
  postings: readonly Posting[],
  start: number,
  end: number,
): { copies: Posting[]; bytes: number; rest: number | undefined } {
  const copies: Posting[] = [];
  let bytes = 0;
  for (let at = start; at < end; at++) {
    const posting = present(postings[at], 'posting position out of range');
    const { index, length } = posting;
    if (length === 0 || (bytes >= LIMITS.readResponseBytes && index !== copies.at(-1)?.index))
      return { copies: copies.filter((copy) => copy.index !== index), bytes, rest: index };
    copies.push(posting);
    bytes += length;
  }
  return { copies, bytes, rest: undefined };
}

/** The record of the first posting, and those that directly follow it and must also be read from the log. */
function adjacentRecords(postings: readonly Posting[], start: number, end: number): LogRead {
  const { index: first } = present(postings[start], 'posting position out of range');
  let last = first;
  for (const { index, length } of postings.slice(start, Math.min(end, start + FIRST_POSTINGS))) {
    if (Math.abs(index - last) > 1) break;
    if (length === 0) last = index;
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
