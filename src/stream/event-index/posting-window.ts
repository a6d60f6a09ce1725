import type { TimeSlices } from '../../async/index.js';
import type { NamespaceFilter } from '../../event/index.js';
import type { IndexTree } from './index-tree.js';
import { type KeyRange, keyAfter, textOf } from './keys.js';
import type { KeyCursor, Posting, Span } from './posting.js';

export interface WindowQuery {
  readonly namespaces: NamespaceFilter;
  readonly ranges: readonly KeyRange[];
  readonly backwards: boolean;
  /** Postings whose events are all at or before this counter are skipped. */
  readonly afterCounter: number;
  readonly turns: TimeSlices;
}

export interface WindowLimits {
  readonly postings: number;
  /** The number of names that may be examined in one part. */
  readonly names: number;
}

const NAMES_AT_ONCE = 16;

/** The first postings of a search, from all matching namespaces, in the order of the search. */
export class PostingWindow {
  readonly postings: Posting[] = [];
  /** The window has every matching posting of these records. Only the far end moves. */
  readonly span: { from: number; to: number };
  private readonly query: WindowQuery;
  private readonly limits: WindowLimits;

  private constructor(query: WindowQuery, { from, to }: Span, limits: WindowLimits) {
    this.query = query;
    this.span = { from, to };
    this.limits = limits;
  }

  /** The window ends before a part with too many names. Returns undefined if that is the first part. */
  static async collect(
    tree: IndexTree,
    query: WindowQuery,
    span: Span,
    limits: WindowLimits,
  ): Promise<PostingWindow | undefined> {
    const window = new PostingWindow(query, span, limits);
    for (const part of query.backwards ? tree.parts.reverse() : tree.parts) {
      if (part.after >= window.span.to || part.tail.index < window.span.from) continue;
      if (!(await window.addPart(part.cursor()))) window.endBefore(query.backwards ? part.tail.index : part.after + 1);
      else if (window.postings.length > limits.postings) window.trim();
    }
    window.trim();
    return window.span.from <= window.span.to ? window : undefined;
  }

  private async addPart(cursor: KeyCursor): Promise<boolean> {
    const { ranges, namespaces, backwards, turns } = this.query;
    let names = 0;
    for (const { from, end, isExact } of ranges) {
      for (let next = isExact ? from : cursor.seek(from); ; ) {
        // Most calls complete synchronously, and an `await` would cost more than the call itself.
        const key = next instanceof Promise ? await next : next;
        if (key === undefined || key >= end) break;
        if (++names > this.limits.names && !isExact) return false;
        const visiting = namespaces.matches(textOf(key)) && cursor.visit(key, this.span, backwards, this.add);
        if (visiting instanceof Promise) await visiting;
        if (names % NAMES_AT_ONCE === 0 && turns.isDue) await turns.next();
        next = isExact ? undefined : cursor.seek(keyAfter(key));
      }
    }
    return true;
  }

  private readonly add = (posting: Posting): boolean => {
    if (!this.covers(posting.index)) return false;
    if (posting.last > this.query.afterCounter && this.postings.push(posting) >= 2 * this.limits.postings) this.trim();
    return true;
  };

  covers(index: number): boolean {
    return index >= this.span.from && index <= this.span.to;
  }

  /** Sorts the postings, and drops whole records from the far end until they fit. */
  private trim(): void {
    const { postings, limits } = this;
    const step = this.query.backwards ? -1 : 1;
    postings.sort((left, right) => step * (left.index - right.index));
    const [nearest, excess] = [postings[0], postings[limits.postings]];
    if (nearest !== undefined && excess?.index === nearest.index) {
      // Too many namespaces of this record match, so read it from the log instead.
      postings.splice(0, postings.length, { ...nearest, length: 0 });
      this.endBefore(nearest.index + step);
    } else if (excess !== undefined) this.endBefore(excess.index);
    postings.length = postings.findLastIndex(({ index }) => this.covers(index)) + 1;
  }

  private endBefore(index: number): void {
    const { span } = this;
    if (this.query.backwards) span.from = Math.max(span.from, index + 1);
    else span.to = Math.min(span.to, index - 1);
  }
}
