import type { TimeSlices } from '../../../async/index.ts';
import { globListsOf, type NamespaceFilter } from '../../../event/index.ts';
import { ComponentPattern, type Literal, UNLISTED_COMPONENTS } from '../keys/component-keys.ts';
import { keyAfter, textOf } from '../keys/keys.ts';
import { FORMS, type KeyCursor, type Span } from '../keys/posting.ts';
import { namespaceKeyFrom, TEMPLATE_PREFIX } from '../keys/template-keys.ts';

/** Keys of one part, and the number of their events in a span. */
export interface CountedKeys {
  readonly keys: readonly string[];
  readonly events: number;
  /** An estimate of how many of these events have a copy under the keys, and so need no lookup by id. */
  readonly copies: number;
}

export interface CountTerms {
  readonly cursor: KeyCursor;
  readonly span: Span;
  readonly slices: TimeSlices;
  /** Precedes each key in the part: `LINK_PREFIX`, or nothing. */
  readonly lead: string;
  /** The number of keys that may be examined. */
  readonly keysMax: number;
  readonly isWanted?: (key: string) => boolean;
}

/** Reading this many events costs less than counting those of another component. */
const FEW_EVENTS = 2;

/** Lists and counts the keys of one part. It reads each key once, however many globs need it. */
export class KeyCounter {
  private readonly terms: CountTerms;
  private readonly listed = new Map<string, string[]>();
  private readonly counts = new Map<string, number>();
  /** The keys whose oldest and newest postings hold copies. */
  private readonly copied = new Set<string>();
  private examined = 0;

  constructor(terms: CountTerms) {
    this.terms = terms;
  }

  /** Returns undefined if the keys are too many or have `limit` events. `accepts` receives keys without their lead. */
  async count(prefix: string, limit: number, accepts?: (key: string) => boolean): Promise<CountedKeys | undefined> {
    const { lead } = this.terms;
    const listed = await this.list(prefix);
    const accepted = listed?.filter((key) => accepts?.(key.slice(lead.length)) !== false);
    return accepted && (await this.countEach(accepted, limit));
  }

  async countEach(keys: readonly string[], limit: number): Promise<CountedKeys | undefined> {
    const { slices, isWanted } = this.terms;
    const found: string[] = [];
    let total = 0;
    for (const key of keys) {
      if (isWanted?.(key) === false) continue;
      const events = this.counts.get(key) ?? (await this.countKey(key));
      if (events > 0) found.push(key);
      total += events;
      if (total >= limit) return undefined;
      if (slices.isDue) await slices.next();
    }
    return this.counted(found);
  }

  private async countKey(key: string): Promise<number> {
    const summary = await this.terms.cursor.summarize(key, this.terms.span);
    if (summary?.oldest.form === FORMS.rows && summary.newest.form === FORMS.rows) this.copied.add(key);
    this.counts.set(key, summary?.count ?? 0);
    return summary?.count ?? 0;
  }

  unionOf(sets: readonly CountedKeys[]): CountedKeys {
    return this.counted([...new Set(sets.flatMap((set) => set.keys))].sort());
  }

  private counted(keys: readonly string[]): CountedKeys {
    const add = (sum: number, key: string): number => sum + (this.counts.get(key) ?? 0);
    return { keys, events: keys.reduce(add, 0), copies: keys.filter((key) => this.copied.has(key)).reduce(add, 0) };
  }

  /** Returns undefined if the keys are too many. */
  async list(prefix: string): Promise<string[] | undefined> {
    const { cursor, slices, lead, keysMax } = this.terms;
    const keys: string[] = [];
    for (let from = lead + prefix; !this.listed.has(prefix) && ++this.examined <= keysMax;) {
      if (slices.isDue) await slices.next();
      const key = await cursor.seek(from);
      if (key?.startsWith(lead + prefix)) {
        keys.push(key);
        from = keyAfter(key);
      } else this.listed.set(prefix, keys);
    }
    return this.listed.get(prefix);
  }
}

/** Finds the component keys that list all events of a filter. */
export class ComponentPlan {
  private readonly filters: readonly NamespaceFilter[];
  private compiled: ComponentPattern[][] | undefined;

  /** A name must match all of the filters. */
  constructor(...filters: NamespaceFilter[]) {
    this.filters = filters;
  }

  /** False if a name can match through globs without a literal component. */
  get isUsable(): boolean {
    return this.lists.length > 0;
  }

  get hasPartialPrefix(): boolean {
    return this.lists.some((list) => list.some(({ hasPartialPrefix }) => hasPartialPrefix));
  }

  get needsPrefix(): boolean {
    return this.lists.every((list) => list.some(({ needsPrefix }) => needsPrefix));
  }

  /** Takes the rarest literal of each glob. Returns undefined if the keys are too many or have `limit` events. */
  async rarest(counter: KeyCounter, limit: number): Promise<CountedKeys | undefined> {
    const unlisted = this.isUsable ? await counter.count(UNLISTED_COMPONENTS, limit) : undefined;
    if (unlisted === undefined) return undefined;
    return await leastOf(this.lists, limit, async (list, listLimit) => {
      const others = this.lists.filter((other) => other !== list);
      const sets = [unlisted];
      for (const pattern of list) {
        const accepts = (literal: Literal) => (key: string) =>
          pattern.mayMatch(key, literal) && others.every((other) => other.some((each) => each.mayMatch(key)));
        const set = await leastOf(pattern.literals, listLimit, async (literal, least) => {
          const listed = await counter.count(literal.prefix, least, accepts(literal));
          if (listed === undefined || literal.isWord) return listed;
          const named = await this.namesWith(literal.text, counter, least);
          return named && counter.unionOf([listed, named]);
        });
        if (set === undefined) return undefined;
        sets.push(set);
      }
      return counter.unionOf(sets);
    });
  }

  /** Finds the names whose events may be listed under a template instead of their id. */
  private async namesWith(id: string, counter: KeyCounter, limit: number): Promise<CountedKeys | undefined> {
    const names = (await counter.list(TEMPLATE_PREFIX))?.map((template) => namespaceKeyFrom(template, id));
    const matching = names?.filter((key) => this.filters.every((filter) => filter.matches(textOf(key))));
    return matching && (await counter.countEach(matching, limit));
  }

  /** Compiled on demand, because the load of an aggregate never needs them. */
  private get lists(): ComponentPattern[][] {
    this.compiled ??= this.filters
      .flatMap(globListsOf)
      .map((globs) => globs.map((glob) => new ComponentPattern(glob)))
      .filter((list) => list.every(({ literals }) => literals.length > 0));
    return this.compiled;
  }
}

async function leastOf<Choice>(
  choices: readonly Choice[],
  limit: number,
  count: (choice: Choice, limit: number) => Promise<CountedKeys | undefined>,
): Promise<CountedKeys | undefined> {
  let least: CountedKeys | undefined;
  for (const choice of choices) {
    const found = await count(choice, least?.events ?? limit);
    if (found !== undefined && found.events < (least?.events ?? limit)) least = found;
    if (least !== undefined && least.events <= FEW_EVENTS) break;
  }
  return least;
}
