import { andThen } from '../../../async/index.js';
import type { NamespaceFilter } from '../../../event/index.js';
import type { EventRow } from '../../../wire/index.js';
import { isKindKey } from '../keys/component-keys.js';
import { namespaceKeyIn } from '../keys/id-pages.js';
import { isLinkKey, linkKey, passIn, textOf } from '../keys/keys.js';
import { FORMS, firstPosting, type IndexPart, idsOf, type KeyCursor, type Posting } from '../keys/posting.js';
import { type Found, pageAt, rowOf, rowsIn } from '../tree/point-lookup.js';

/** Reads the events of postings, one call at a time. It keeps its position, because nearby ids share a leaf. */
export class CopyReader {
  private readonly parts: readonly IndexPart[];
  private readonly namespaces: NamespaceFilter;
  private current: { readonly part: IndexPart; readonly pages: KeyCursor; readonly names: KeyCursor } | undefined;

  constructor(parts: readonly IndexPart[], namespaces: NamespaceFilter) {
    this.parts = parts;
    this.namespaces = namespaces;
  }

  /** Tests the names behind ids and component keys. Returns undefined if the record must be read from the log. */
  copiesOf(posting: Posting): Found<EventRow[]> {
    if (posting.form === FORMS.rows) {
      const rows = rowsIn(posting);
      return isKindKey(posting.key) ? rows.filter(({ namespace }) => this.namespaces.matches(namespace)) : rows;
    }
    if (posting.form === FORMS.log) return undefined;
    return posting.count === 1 ? this.byId(posting, posting.first) : this.byIds(posting);
  }

  private async byIds(posting: Posting): Promise<EventRow[] | undefined> {
    const rows: EventRow[] = [];
    for (const counter of idsOf(posting).keys()) {
      const found = await this.byId(posting, counter);
      if (found === undefined) return undefined;
      rows.push(...found);
    }
    return rows;
  }

  private byId({ key, index }: Posting, counter: number): Found<EventRow[]> {
    const part = this.parts.find(({ tail }) => counter < tail.nextCounter);
    if (part === undefined) return undefined;
    if (this.current?.part !== part) this.current = { part, pages: part.cursor(), names: part.cursor() };
    const { pages, names } = this.current;
    return andThen(pageAt(pages, counter), (page): Found<EventRow[]> => {
      const name = page && namespaceKeyIn(page, counter);
      if (name === undefined) return undefined;
      if (!this.namespaces.matches(textOf(name))) return [];
      if (isLinkKey(key)) return this.linked(linkKey(name, passIn(key)), index, counter);
      return andThen(firstPosting(names, name, { from: index, to: index }), (posting) => {
        const row = rowOf(posting, counter);
        return row && [row];
      });
    });
  }

  private async linked(key: string, index: number, counter: number): Promise<EventRow[] | undefined> {
    for (const part of this.parts) {
      if (!part.hasLinks || part.tail.index < index) continue;
      let row: EventRow | undefined;
      await part.cursor().visit(key, { from: index, to: index }, false, (posting) => {
        row = rowOf(posting, counter);
        return row === undefined;
      });
      if (row !== undefined) return [row];
    }
    return undefined;
  }
}
