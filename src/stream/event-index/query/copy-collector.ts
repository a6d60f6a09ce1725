import { andThen } from '../../../async/index.ts';
import type { ActorId, Counter, CounterSet } from '../../../base/index.ts';
import { type EventRow, splitRows } from '../../../codecs/index.ts';
import { ERASED_NAMESPACE, type NamespaceFilter } from '../../../event/index.ts';
import { isKindKey } from '../keys/component-keys.ts';
import { namespaceKeyIn } from '../keys/id-pages.ts';
import { isLinkKey, isNamespaceKey, linkKey, passIn, textOf } from '../keys/keys.ts';
import { FORMS, firstPosting, type IndexPart, idsOf, type KeyCursor, type Posting } from '../keys/posting.ts';
import { pageAt, rowOf } from '../tree/point-lookup.ts';

export interface CopyTerms {
  readonly namespaces: NamespaceFilter;
  /** Events up to this counter are left out. */
  readonly afterCounter: number;
  /** The size of the copies at which collecting fails. */
  readonly maxBytes?: number;
  /** Tests the rest of a query. `key` is the one under which the copy was found. */
  readonly accepts?: ((row: EventRow, key: string) => boolean) | undefined;
}

/** `hidden` holds the erased events that are not purged yet. */
export function isErased({ namespace, counter }: EventRow, hidden: CounterSet | undefined): boolean {
  return namespace === ERASED_NAMESPACE || hidden?.has(counter) === true;
}

/** Collects the events of postings, one call at a time. It keeps its position, because nearby ids share a leaf. */
export class CopyCollector {
  /** The copies so far, without those of erased events. */
  readonly rows: EventRow[] = [];
  /** Their size, with their namespaces. */
  bytes = 0;
  private readonly parts: readonly IndexPart[];
  private readonly terms: CopyTerms;
  private readonly hidden: CounterSet | undefined;
  /** The last key with copies, and their namespace if it is the key. */
  private key = '';
  private namespace = '';
  private current: { readonly part: IndexPart; readonly pages: KeyCursor; readonly names: KeyCursor } | undefined;

  constructor(parts: readonly IndexPart[], terms: CopyTerms, hidden: CounterSet | undefined) {
    this.parts = parts;
    this.terms = terms;
    this.hidden = hidden;
  }

  /** Tests the names behind ids and component keys. Returns false if a copy is missing, or the copies are too large. */
  readonly add = (posting: Posting): boolean | Promise<boolean> => {
    const { key, form, count, bytes, start, end } = posting;
    if (form === FORMS.log) return false;
    if (form !== FORMS.rows) return count === 1 ? this.addById(posting, posting.first) : this.addByIds(posting);
    if (key !== this.key) this.enter(key);
    if (count > 1 || this.namespace === '') return this.addRows(posting);
    // The bounds of the posting already describe its only row.
    const counter = posting.first as Counter;
    const actor = posting.firstActor as ActorId;
    return this.keep({ counter, actor, namespace: this.namespace, bytes, start, end }, key);
  };

  private enter(key: string): void {
    this.key = key;
    this.namespace = isNamespaceKey(key) ? textOf(key) : '';
  }

  private addRows(posting: Posting): boolean {
    const { key } = posting;
    const hasOtherNames = isKindKey(key);
    for (const row of splitRows(posting, this.namespace)) {
      if (hasOtherNames && !this.terms.namespaces.matches(row.namespace)) continue;
      if (!this.keep(row, key)) return false;
    }
    return true;
  }

  private keep(row: EventRow | undefined, key: string): boolean {
    if (row === undefined) return false;
    const { afterCounter, maxBytes = Number.POSITIVE_INFINITY, accepts } = this.terms;
    if (row.counter <= afterCounter || isErased(row, this.hidden) || accepts?.(row, key) === false) return true;
    this.rows.push(row);
    this.bytes += row.end - row.start + row.namespace.length;
    return this.bytes <= maxBytes;
  }

  private async addByIds(posting: Posting): Promise<boolean> {
    for (const counter of idsOf(posting).keys()) if (!(await this.addById(posting, counter))) return false;
    return true;
  }

  private addById({ key, index }: Posting, counter: number): boolean | Promise<boolean> {
    const part = this.parts.find(({ tail }) => counter < tail.nextCounter);
    if (part === undefined) return false;
    if (this.current?.part !== part) this.current = { part, pages: part.cursor(), names: part.cursor() };
    const { pages, names } = this.current;
    return andThen(pageAt(pages, counter), (page) => {
      const name = page && namespaceKeyIn(page, counter);
      if (name === undefined) return false;
      if (!this.terms.namespaces.matches(textOf(name))) return true;
      if (isLinkKey(key))
        return this.linked(linkKey(name, passIn(key)), index, counter).then((row) => this.keep(row, key));
      return andThen(firstPosting(names, name, { from: index, to: index }), (copies) =>
        this.keep(rowOf(copies, counter), key),
      );
    });
  }

  private async linked(key: string, index: number, counter: number): Promise<EventRow | undefined> {
    for (const part of this.parts) {
      if (!part.hasLinks || part.tail.index < index) continue;
      let row: EventRow | undefined;
      await part.cursor().visit(key, { from: index, to: index }, false, (posting) => {
        row = rowOf(posting, counter);
        return row === undefined;
      });
      if (row !== undefined) return row;
    }
    return undefined;
  }
}
