import { andThen, everyInTurn, type TimeSlices } from '../../../async/index.ts';
import { exactRange, keyAfter, LINK_PREFIX } from '../keys/keys.ts';
import { FORMS, type IndexPart, type KeyCursor, type PartShapes, type Posting, type Span } from '../keys/posting.ts';
import type { Found } from '../tree/point-lookup.ts';
import { type CountedKeys, KeyCounter } from './component-plan.ts';
import {
  type Choice,
  type ChosenKeys,
  cheapestOf,
  hasAtMost,
  hasKey,
  KEYS_AT_ONCE,
  type KeySet,
  linkChoicesOf,
  type QueryPlan,
  UNLISTED_CHOICE,
} from './query-plan.ts';

export interface WindowQuery {
  readonly plan: QueryPlan;
  readonly backwards: boolean;
  /** Postings whose events are all at or before this counter are skipped. */
  readonly afterCounter: number;
  readonly slices: TimeSlices;
  /** Whether added tags count. The index must then cover every link record. */
  readonly withLinks?: boolean;
}

export interface WindowLimits {
  readonly postings: number;
  /** The total size of the postings' payloads. The last posting may exceed this limit. */
  readonly bytes: number;
  /** The number of keys that may be examined for one item in one part. */
  readonly keys: number;
  /** The number of names that may be examined instead of using component keys. Default: `keys`. */
  readonly names?: number;
  /** The number of candidates above which component keys count as too many keys. Default: no limit. */
  readonly candidates?: number | undefined;
  /** The window ends once a key has more events than this after its first posting. Default: no limit. */
  readonly events?: number | undefined;
}

/** A pass over the keys of a set. */
interface KeyWalk {
  readonly set: KeySet;
  readonly cursor: KeyCursor;
  readonly shapes: PartShapes | undefined;
  readonly keysMax: number;
  /** The position of the current range in the set. */
  rangeAt: number;
}

/** Examining this many names, or reading this many ids, costs less than counting component keys. */
const UNCOUNTED = 24;
/** Reading an event by its id costs about as much as reading this many copies. */
const COPIES_PER_ID = 8;
/** Component keys are small, so a limit on keys allows this many times as many of them, or of their events. */
const COMPONENT_FACTOR = 4;
/** Reading this share of all events by id costs about as much as a scan. */
const COMMON_SHARE = 1 / 16;
/**
 * Payloads are views of blocks. After this many postings, the payloads are copied, so that the window does not retain
 * the blocks.
 */
const VIEWS_MAX = 256;

/** The first postings of a search, from all matching keys, in the order of the search. */
export class PostingWindow {
  postings: Posting[] = [];
  /**
   * The window has every matching posting of these records. Only the end that is farther along in the search direction
   * changes.
   */
  readonly span: { from: number; to: number };
  /** The number of keys that were examined. */
  keys = 0;
  /** Whether the postings of the first record alone exceeded the limits. */
  isCrowded = false;
  private readonly query: WindowQuery;
  private readonly limits: WindowLimits;
  private bytes = 0;
  /** The payloads of the postings from this position on may still be views of blocks instead of copies. */
  private firstView = 0;
  /** The events of the current key after its first posting, or undefined before that. */
  private keyEvents: number | undefined;

  private constructor(query: WindowQuery, { from, to }: Span, limits: WindowLimits) {
    this.query = query;
    this.span = { from, to };
    this.limits = limits;
  }

  /**
   * Collects a window from the parts of an index. The window ends before a part with too many keys to examine. Returns
   * undefined if that is the first part.
   */
  static collect(
    parts: readonly IndexPart[],
    query: WindowQuery,
    span: Span,
    limits: WindowLimits,
  ): Found<PostingWindow> {
    const window = new PostingWindow(query, span, limits);
    const adding = everyInTurn(query.backwards ? parts.toReversed() : parts, (part) => window.addPart(part));
    const linking = query.withLinks ? andThen(adding, () => window.addLinks(parts)) : adding;
    return andThen(linking, (isComplete) => {
      window.trim();
      return isComplete && window.span.from <= window.span.to ? window : undefined;
    });
  }

  covers(index: number): boolean {
    return index >= this.span.from && index <= this.span.to;
  }

  /** Copies the payloads into one buffer, so that the window retains no blocks and no memory table. */
  detach(from = 0): void {
    const { postings } = this;
    const views = postings.slice(from);
    const bytes = Buffer.allocUnsafe(views.reduce((sum, { start, end }) => sum + end - start, 0));
    let start = 0;
    for (const [at, posting] of views.entries()) {
      const end = start + posting.bytes.copy(bytes, start, posting.start, posting.end);
      postings[from + at] = { ...posting, bytes, start, end };
      start = end;
    }
    this.firstView = postings.length;
  }

  /** Always continues with the next part, which is skipped if the window has ended before it. */
  private addPart(part: IndexPart): boolean | Promise<boolean> {
    const { span, query } = this;
    if (part.after >= span.to || part.tail.index < span.from) return true;
    if (part.tail.nextCounter <= Math.max(part.firstCounter, query.afterCounter + 1)) return true;
    const cursor = part.cursor();
    const adding = everyInTurn(query.plan.choices, (choice) => this.addChoice(part, cursor, choice, ''));
    return andThen(adding, (isAdded) => {
      if (!isAdded) this.endBefore(query.backwards ? part.tail.index : part.after + 1);
      if (this.exceeds(1)) this.trim();
      return true;
    });
  }

  /** Returns false if there are too many keys. A link follows its event, so any later part may hold one. */
  private async addLinks(parts: readonly IndexPart[]): Promise<boolean> {
    const { span, query } = this;
    const choices = linkChoicesOf(query.plan);
    for (const part of parts) {
      if (!part.hasLinks || span.from > Math.min(span.to, part.tail.index)) continue;
      if (part.tail.nextCounter <= query.afterCounter + 1) continue;
      const cursor = part.cursor();
      for (const choice of choices) if (!(await this.addChoice(part, cursor, choice, LINK_PREFIX))) return false;
    }
    return true;
  }

  /** Adds the postings of one of a choice's alternatives. Returns false if all have too many keys. */
  private addChoice(part: IndexPart, cursor: KeyCursor, choice: Choice, lead: string): boolean | Promise<boolean> {
    if (choice === UNLISTED_CHOICE && !part.hasUnlistedTags) return true;
    const first = choice.sets[0];
    if (first?.namespaces === undefined) return this.addCheapest(part, cursor, choice, lead);
    const chosen = lead === '' ? choice.chosen?.get(part) : undefined;
    if (chosen !== undefined && this.isServedBy(chosen, part)) return this.addChosen(chosen, cursor);
    if (choice.manyNamesAfter === part.after) return this.addManyNames(part, cursor, choice, first, lead);
    const { postings, bytes, firstView } = this;
    const { length } = postings;
    return andThen(this.addSet(first, cursor, UNCOUNTED), (hasFewNames) => {
      if (hasFewNames) return true;
      Object.assign(this, { postings: postings.slice(0, length), bytes, firstView });
      return this.addManyNames(part, cursor, choice, first, lead);
    });
  }

  private async addManyNames(
    part: IndexPart,
    cursor: KeyCursor,
    choice: Choice,
    byName: KeySet,
    lead: string,
  ): Promise<boolean> {
    const { keys, names = keys } = this.limits;
    const span = spanIn(part, this.span);
    choice.manyNamesAfter = part.after;
    const found = await this.rarest(cursor, choice, lead, Number.POSITIVE_INFINITY);
    if (found === undefined) return await this.addSet(byName, cursor, keys);
    const share = lead === '' && found.events > keys ? found.events / eventsOf(part, span) : 0;
    // Common components do not show that such a prefix is common too. Only its names or a scan can.
    if (share > COMMON_SHARE && choice.components.hasPartialPrefix) return await this.addSet(byName, cursor, keys);
    // Names have their copies next to each other, so they are cheaper than ids, but not than a dense scan.
    const worthNames = share > 1 / 2 ? 0 : found.events - found.copies + found.copies / COPIES_PER_ID;
    const namesMax = Math.min(names, worthNames);
    if (namesMax > UNCOUNTED && (await hasAtMost(byName, namesMax, cursor, this.query.slices)))
      return await this.addSet(byName, cursor, Number.POSITIVE_INFINITY);
    const validNames = worthNames <= names ? Number.POSITIVE_INFINITY : names;
    const chosen = { ...span, set: setOf(found), events: found.events, names: validNames };
    choice.chosen ??= new WeakMap();
    if (lead === '') choice.chosen.set(part, chosen);
    return await this.addChosen(chosen, cursor);
  }

  private isServedBy(chosen: ChosenKeys, part: IndexPart): boolean {
    const { from, to } = spanIn(part, this.span);
    return chosen.from <= from && to <= chosen.to && (this.limits.names ?? this.limits.keys) <= chosen.names;
  }

  private addChosen({ set, events }: ChosenKeys, cursor: KeyCursor): boolean | Promise<boolean> {
    const { candidates = Number.POSITIVE_INFINITY } = this.limits;
    return this.postings.length + events <= candidates && this.addSet(set, cursor, Number.POSITIVE_INFINITY);
  }

  /** A load by tag usually has nothing to choose from, and then needs no promise. */
  private addCheapest(part: IndexPart, cursor: KeyCursor, choice: Choice, lead: string): boolean | Promise<boolean> {
    const first = choice.sets[0];
    const isOnly = first !== undefined && choice.sets.length === 1 && !choice.components.isUsable;
    return andThen(first?.patterns && part.shapes(), (shapes) =>
      isOnly ? this.addSet(first, cursor, this.limits.keys, shapes) : this.addCounted(cursor, choice, lead, shapes),
    );
  }

  private async addCounted(cursor: KeyCursor, choice: Choice, lead: string, shapes?: PartShapes): Promise<boolean> {
    const { keys } = this.limits;
    const { set, cost } = await cheapestOf(choice.sets, cursor, this.span, keys, shapes);
    if (set === undefined) return true;
    const ids = set.isById ? cost : cost / COPIES_PER_ID;
    const found = ids > UNCOUNTED ? await this.rarest(cursor, choice, lead, ids) : undefined;
    return await this.addSet(found === undefined ? set : setOf(found), cursor, keys, shapes);
  }

  private rarest(
    cursor: KeyCursor,
    { components }: Choice,
    lead: string,
    limit: number,
  ): Promise<CountedKeys | undefined> {
    const keysMax = COMPONENT_FACTOR * this.limits.keys;
    const counter = new KeyCounter({ cursor, span: this.span, slices: this.query.slices, lead, keysMax });
    return components.rarest(counter, components.needsPrefix ? Math.min(limit, keysMax) : limit);
  }

  /** Returns false if the set has more than `keys` keys, unless it lists each of them. */
  private addSet(set: KeySet, cursor: KeyCursor, keys: number, shapes?: PartShapes): boolean | Promise<boolean> {
    const range = set.ranges[0];
    if (range === undefined) return true;
    const walk = { set, cursor, shapes, keysMax: this.keys + keys, rangeAt: 0 };
    return this.addKeys(walk, range.isExact && set.ranges.length === 1 ? range.from : cursor.seek(range.from));
  }

  /** A seek often ends at or beyond the start of the next range, so a namespace subtree costs only one. */
  private addKeys(walk: KeyWalk, first: Found<string>): boolean | Promise<boolean> {
    for (let key = first; ;) {
      if (key instanceof Promise) return key.then(this.addKeys.bind(this, walk));
      const range = walk.set.ranges[walk.rangeAt];
      if (key === undefined || range === undefined) return true;
      if (key >= range.end) walk.rangeAt++;
      else if (key < range.from) key = walk.cursor.seek(range.from);
      else if (++this.keys > walk.keysMax && !range.isExact) return false;
      else key = this.addKey(walk, key, range.isExact ? walk.set.ranges[walk.rangeAt + 1]?.from : keyAfter(key));
    }
  }

  /** Adds the postings of a key, and then seeks `next`. */
  private addKey({ set, cursor, shapes }: KeyWalk, key: string, next: string | undefined): Found<string> {
    const { backwards, slices } = this.query;
    this.keyEvents = undefined;
    const visiting = hasKey(set, key, shapes) ? cursor.visit(key, this.span, backwards, this.add) : undefined;
    const isDue = this.keys % KEYS_AT_ONCE === 0 && slices.isDue;
    if (visiting !== undefined || isDue) return seekAfter(visiting, isDue ? slices : undefined, cursor, next);
    return next === undefined ? undefined : cursor.seek(next);
  }

  /** A cursor ends its visit when {@link trim} shortens the span. */
  private readonly add = (posting: Posting): boolean => {
    if (posting.last <= this.query.afterCounter) return !this.query.backwards;
    this.postings.push(posting);
    this.bytes += posting.end - posting.start;
    this.keyEvents = this.keyEvents === undefined ? 0 : this.keyEvents + posting.count;
    if (this.keyEvents > (this.limits.events ?? Number.POSITIVE_INFINITY))
      this.endBefore(posting.index + (this.query.backwards ? -1 : 1));
    if (this.exceeds(2)) {
      this.trim();
      if (this.firstView > 0 || this.postings.length > VIEWS_MAX / 2) this.detach();
    } else if (this.postings.length - this.firstView >= VIEWS_MAX) this.detach(this.firstView);
    return true;
  };

  private exceeds(factor: number): boolean {
    return this.postings.length > factor * this.limits.postings || this.bytes > factor * this.limits.bytes;
  }

  /** Sorts the postings, and drops whole records from the far end until they fit. The old list stays unchanged. */
  private trim(): void {
    const { limits } = this;
    const step = this.query.backwards ? -1 : 1;
    let postings = inSearchOrder(this.postings, step);
    this.postings = postings;
    const last = postings.at(-1);
    if (last === undefined) return;
    if (this.covers(last.index) && postings.length <= limits.postings && this.bytes < limits.bytes) return;
    let fitting = 0;
    for (let bytes = 0; fitting < Math.min(postings.length, limits.postings) && bytes < limits.bytes; fitting++)
      bytes += (postings[fitting]?.end ?? 0) - (postings[fitting]?.start ?? 0);
    const nearest = postings[0];
    const excess = postings[fitting];
    if (nearest !== undefined && excess?.index === nearest.index) {
      // Too many keys of this record match, so read it from the log instead.
      postings = [{ ...nearest, form: FORMS.log, end: nearest.start }];
      this.isCrowded = true;
      this.endBefore(nearest.index + step);
    } else if (excess !== undefined) this.endBefore(excess.index);
    this.postings = postings.slice(0, postings.findLastIndex(({ index }) => this.covers(index)) + 1);
    this.bytes = this.postings.reduce((sum, { start, end }) => sum + end - start, 0);
    this.firstView = Math.min(this.firstView, this.postings.length);
  }

  private endBefore(index: number): void {
    const { span } = this;
    if (this.query.backwards) span.from = Math.max(span.from, index + 1);
    else span.to = Math.min(span.to, index - 1);
  }
}

async function seekAfter(visiting: unknown, due: TimeSlices | undefined, cursor: KeyCursor, key: string | undefined) {
  await visiting;
  await due?.next();
  return key === undefined ? undefined : await cursor.seek(key);
}

/** Returns the same list if it is sorted already. `step` is -1 in a backward search. */
function inSearchOrder(postings: Posting[], step: number): Posting[] {
  let reached = Number.NEGATIVE_INFINITY;
  for (const { index } of postings) {
    if (step * index < reached) return postings.toSorted((left, right) => step * (left.index - right.index));
    reached = step * index;
  }
  return postings;
}

function spanIn({ after, tail }: IndexPart, { from, to }: Span): Span {
  return { from: Math.max(from, after + 1), to: Math.min(to, tail.index) };
}

/** Estimates the number of a part's events in a span. */
function eventsOf({ after, tail, firstCounter }: IndexPart, { from, to }: Span): number {
  const records = to - from + 1;
  return ((tail.nextCounter - firstCounter) * records) / (tail.index - after);
}

function setOf({ keys }: CountedKeys): KeySet {
  return { ranges: keys.map(exactRange) };
}
