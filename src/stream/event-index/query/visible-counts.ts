/** Corrects the stored counts of namespaces for erased events that the index still holds. */
import type { TimeSlices } from '../../../async/index.ts';
import { actorId, type CounterSet, counter } from '../../../base/index.ts';
import { ERASED_NAMESPACE, type EventId } from '../../../event/index.ts';
import type { NamespaceCount } from '../../base/ports.ts';
import { namespaceKeyIn } from '../keys/id-pages.ts';
import { counterKey, KEY_KINDS } from '../keys/keys.ts';
import {
  FORMS,
  firstPosting,
  type IndexPart,
  idsOf,
  type KeyCursor,
  type KeySummary,
  type Posting,
  type PostingVisitor,
  type Span,
  WHOLE_LOG,
} from '../keys/posting.ts';
import { rowsIn } from '../tree/point-lookup.ts';

export type EventCount = Omit<NamespaceCount, 'name'>;

/** The hidden events that a stream would otherwise retain: those from `firstCounter` on. */
export interface Hidden {
  readonly counters: CounterSet;
  readonly firstCounter: number;
}

/** Looking up one hidden event costs about as much as visiting this many postings. */
const POSTINGS_PER_LOOKUP = 16;
/** The memory for the hidden names of one part. Beyond it, a count visits the postings of its namespace. */
const NAMES_BYTES_MAX = 2 * 1024 * 1024;
const ENTRY_BYTES = 128;
const POSTINGS_AT_ONCE = 1024;

/** Counts the visible events of namespaces in one part of the index. */
export class VisibleCounts {
  readonly cursor: KeyCursor;
  private readonly part: IndexPart;
  private readonly hidden: Hidden | undefined;
  private readonly slices: TimeSlices;

  constructor(part: IndexPart, hidden: Hidden | undefined, slices: TimeSlices) {
    this.cursor = part.cursor();
    this.part = part;
    this.hidden = hidden;
    this.slices = slices;
  }

  async of(key: string, span: Span): Promise<EventCount | undefined> {
    const { hidden } = this;
    const summary = await this.cursor.summarize(key, span);
    if (summary === undefined) return undefined;
    const { count, oldest, newest } = summary;
    const lost = hidden?.counters.overlaps(oldest.first, newest.last) ? await this.hiddenOf(summary, hidden) : 0;
    if (hidden === undefined || lost === 0)
      return { count, first: idOf(oldest.first, oldest.firstActor), last: idOf(newest.last, newest.lastActor) };
    if (lost === count) return undefined;
    const first = await this.edge(summary, hidden.counters, false);
    const last = await this.edge(summary, hidden.counters, true);
    return first && last && { count: count - lost, first, last };
  }

  /** Spends at most as much on finding the names of hidden events as visiting this name's postings would cost. */
  private async hiddenOf(summary: KeySummary, hidden: Hidden): Promise<number> {
    const { count, oldest, newest } = summary;
    const lookups = Math.floor(Math.min(count, newest.index - oldest.index) / POSTINGS_PER_LOOKUP);
    const known = await HiddenNames.of(this.part, hidden).count(summary, this.cursor, lookups, this.slices);
    if (known !== undefined) return known;
    let lost = 0;
    await this.walk(summary, false, (posting) => {
      lost += hiddenIn(posting, hidden.counters);
      return true;
    });
    return lost;
  }

  /** The first or the last visible event. */
  private async edge(summary: KeySummary, hidden: CounterSet, isLast: boolean): Promise<EventId | undefined> {
    const edgeOf = (posting: Posting): EventId | undefined =>
      idsIn(posting)[isLast ? 'findLast' : 'find']((id) => !hidden.has(id.counter));
    let found = edgeOf(isLast ? summary.newest : summary.oldest);
    if (found !== undefined) return found;
    await this.walk(summary, isLast, (posting) => {
      found = edgeOf(posting);
      return found === undefined;
    });
    return found;
  }

  /** Visits the postings of a summary in time slices. */
  private async walk({ oldest, newest }: KeySummary, backwards: boolean, visitor: PostingVisitor): Promise<void> {
    for (let rest: Span | undefined = { from: oldest.index, to: newest.index }; rest !== undefined;) {
      const span: Span = rest;
      let left = POSTINGS_AT_ONCE;
      rest = undefined;
      await this.cursor.visit(oldest.key, span, backwards, (posting) => {
        if (left-- > 0) return visitor(posting);
        rest = backwards ? { from: span.from, to: posting.index } : { from: posting.index, to: span.to };
        return false;
      });
      if (this.slices.isDue) await this.slices.next();
    }
  }
}

/** The hidden events of one namespace in one record. */
interface Loss {
  readonly index: number;
  readonly count: number;
}

/** The purge replaces the set of hidden events, which frees their names. */
const hiddenNames = new WeakMap<CounterSet, WeakMap<IndexPart, HiddenNames>>();

/** The namespaces of the hidden events in one part. All listings share them, and each adds what it can afford. */
class HiddenNames {
  private readonly part: IndexPart;
  private readonly hidden: Hidden;
  /** The first hidden event that has not been looked up. */
  private next: number;
  /** The records in which a namespace may have hidden events. */
  private readonly named = new Map<string, number[]>();
  /** The records whose pages do not name their hidden events, so that each namespace checks them. */
  private readonly unnamed: number[] = [];
  /** The hidden events that a namespace has before a counter. */
  private readonly checked = new Map<string, { readonly before: number; readonly losses: readonly Loss[] }>();
  private bytes = 0;

  private constructor(part: IndexPart, hidden: Hidden) {
    this.part = part;
    this.hidden = hidden;
    this.next = hidden.counters.firstFrom(Math.max(part.firstCounter, hidden.firstCounter));
  }

  static of(part: IndexPart, hidden: Hidden): HiddenNames {
    const parts = hiddenNames.getOrInsertComputed(hidden.counters, () => new WeakMap());
    return parts.getOrInsertComputed(part, () => new HiddenNames(part, hidden));
  }

  /** The number of hidden events in a summary, or undefined if `lookups` are too few to find it. */
  async count(
    { oldest, newest }: KeySummary,
    cursor: KeyCursor,
    lookups: number,
    slices: TimeSlices,
  ): Promise<number | undefined> {
    if (oldest.first < this.hidden.firstCounter) return undefined;
    for (let left = lookups, pages: KeyCursor | undefined; this.next <= newest.last; left--) {
      if (left === 0 || this.bytes > NAMES_BYTES_MAX) return undefined;
      pages ??= this.part.cursor();
      if (!(await this.addNextPage(pages))) return undefined;
      if (slices.isDue) await slices.next();
    }
    const known = this.checked.get(oldest.key);
    const isKnown = known !== undefined && known.before > newest.last;
    const losses = isKnown ? known.losses : await this.check(oldest.key, cursor, POSTINGS_PER_LOOKUP * lookups, slices);
    return losses?.reduce(
      (sum, { index, count }) => (index >= oldest.index && index <= newest.index ? sum + count : sum),
      0,
    );
  }

  private async addNextPage(cursor: KeyCursor): Promise<boolean> {
    const { next, named, unnamed } = this;
    const { counters } = this.hidden;
    const pageKey = await cursor.seek(counterKey(KEY_KINDS.record, next));
    const page = pageKey?.charCodeAt(0) === KEY_KINDS.record && (await firstPosting(cursor, pageKey, WHOLE_LOG));
    if (!page) return false;
    // Another listing has added this page meanwhile.
    if (this.next !== next) return true;
    const { index, first, last } = page;
    for (let each = counters.firstFrom(Math.max(next, first)); each <= last; each = counters.firstFrom(each + 1)) {
      // A page omits the name of an event without a copy. If its file was rebuilt, it has the name of the blank.
      const key = namespaceKeyIn(page, each) ?? ERASED_NAMESPACE;
      const records = key === ERASED_NAMESPACE ? unnamed : (named.get(key) ?? []);
      if (records.at(-1) === index) continue;
      if (records.push(index) === 1 && records !== unnamed) named.set(key, records);
      this.bytes += ENTRY_BYTES + key.length;
    }
    this.next = counters.firstFrom(last + 1);
    return true;
  }

  /** Only the postings are proof, because a rebuilt file lacks hidden events that the other files still have. */
  private async check(
    key: string,
    cursor: KeyCursor,
    recordsMax: number,
    slices: TimeSlices,
  ): Promise<Loss[] | undefined> {
    const { next: before, unnamed } = this;
    const named = this.named.get(key) ?? [];
    if (named.length + unnamed.length === 0) return [];
    if (named.length + unnamed.length > recordsMax) return undefined;
    const losses: Loss[] = [];
    for (const index of new Set([...named, ...unnamed])) {
      const posting = await firstPosting(cursor, key, { from: index, to: index });
      const count = posting === undefined ? 0 : hiddenIn(posting, this.hidden.counters);
      if (count > 0) losses.push({ index, count });
      if (slices.isDue) await slices.next();
    }
    this.bytes += key.length + ENTRY_BYTES * (1 + losses.length);
    if (this.bytes <= NAMES_BYTES_MAX) this.checked.set(key, { before, losses });
    return losses;
  }
}

function hiddenIn(posting: Posting, hidden: CounterSet): number {
  if (!hidden.overlaps(posting.first, posting.last)) return 0;
  return idsIn(posting).filter((id) => hidden.has(id.counter)).length;
}

function idsIn(posting: Posting): EventId[] {
  if (posting.form === FORMS.rows) return rowsIn(posting).map((row) => idOf(row.counter, row.actor));
  return Array.from(idsOf(posting), ([each, actor]) => idOf(each, actor));
}

function idOf(each: number, actor: number): EventId {
  return { counter: counter(each), actor: actorId(actor) };
}
