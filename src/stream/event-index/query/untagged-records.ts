import type { TimeSlices } from '../../../async/index.ts';
import type { CounterSet } from '../../../base/index.ts';
import { ANY_NAMESPACE, type ItemMatcher, type Query } from '../../../event/index.ts';
import { COMPONENT_PREFIX_BYTES } from '../keys/component-keys.ts';
import {
  isNamespaceKey,
  KEY_KINDS,
  LINK_PREFIX,
  linkedKeyIn,
  passIn,
  TYPE_HASH_BYTES,
  typeHashOf,
  typeKey,
} from '../keys/keys.ts';
import type { IndexPart, KeyCursor, Span } from '../keys/posting.ts';
import { suffixHasName } from '../keys/tag-names.ts';
import { ComponentPlan, type CountedKeys, KeyCounter } from './component-plan.ts';

export interface UntaggedTerms {
  readonly query: Query;
  readonly tagName: string;
  readonly limit: number;
  readonly slices: TimeSlices;
}

export interface UntaggedRecords {
  /** Ascending. Undefined if the index cannot rule out any of the query's events. */
  readonly indexes: readonly number[] | undefined;
  readonly through: number;
}

interface PartKey {
  readonly cursor: KeyCursor;
  readonly key: string;
}

/** The keys that differ only in their tag names: those without the name, and the link keys that add it. */
interface KeyFamily {
  readonly lacking: readonly PartKey[];
  readonly gaining: readonly PartKey[];
}

const UNLIMITED = Number.POSITIVE_INFINITY;
const ANY_ITEM: ItemMatcher = { namespaces: ANY_NAMESPACE, types: [], tags: [] };

/**
 * Finds the records that may hold events without a tag of some name. An event stays under its original keys when it
 * gains a tag, so the search bisects the log and skips each span in which as many events gained the name as lacked it.
 */
export class UntaggedSearch {
  private readonly parts: readonly IndexPart[];
  private readonly terms: UntaggedTerms;
  private readonly hidden: CounterSet | undefined;

  constructor(parts: readonly IndexPart[], terms: UntaggedTerms, hidden: CounterSet | undefined) {
    this.parts = parts;
    this.terms = terms;
    this.hidden = hidden;
  }

  /** Returns at most `limit` records, from the part in which the span starts. */
  async first({ from, to }: Span): Promise<UntaggedRecords> {
    const { limit } = this.terms;
    const part = this.parts.find(({ tail }) => from <= tail.index);
    const span = { from, to: Math.min(to, part?.tail.index ?? to) };
    const keys = part && (await this.lackingKeys(part.cursor(), span));
    if (part === undefined || keys === undefined) return { indexes: undefined, through: span.to };
    const cursor = part.cursor();
    let indexes: number[] = [];
    for (const prefix of new Set(keys.map(prefixOf))) {
      const lacking = keys.filter((key) => prefixOf(key) === prefix).map((key) => ({ cursor, key }));
      const found = await this.bisect({ lacking, gaining: await this.gainingKeys(prefix, span) }, span, limit);
      indexes = firstOf([...indexes, ...found], limit);
      span.to = indexes[limit - 1] ?? span.to;
    }
    return { indexes, through: span.to };
  }

  private async lackingKeys(cursor: KeyCursor, span: Span): Promise<readonly string[] | undefined> {
    const { query, slices } = this.terms;
    const isWanted = (key: string): boolean => !this.hasName(key);
    const counter = new KeyCounter({ cursor, span, slices, lead: '', keysMax: UNLIMITED, isWanted });
    const sets: CountedKeys[] = [];
    for (const { namespaces, types } of query.items ?? [ANY_ITEM]) {
      const byType = await keysOfTypes(types, counter);
      const components = new ComponentPlan(namespaces, query.namespaces);
      const set = (await components.rarest(counter, byType?.events ?? UNLIMITED)) ?? byType;
      if (set === undefined) return undefined;
      sets.push(set);
    }
    return counter.unionOf(sets).keys;
  }

  private async gainingKeys(prefix: string, span: Span): Promise<PartKey[]> {
    const { slices } = this.terms;
    const isWanted = (key: string): boolean => this.hasName(linkedKeyIn(key));
    const found: PartKey[] = [];
    for (const part of this.parts) {
      if (!part.hasLinks || part.tail.index < span.from) continue;
      const cursor = part.cursor();
      const counter = new KeyCounter({ cursor, span, slices, lead: LINK_PREFIX, keysMax: UNLIMITED, isWanted });
      for (const key of (await counter.count(prefix, UNLIMITED))?.keys ?? []) found.push({ cursor, key });
    }
    return found;
  }

  private async bisect(family: KeyFamily, { from, to }: Span, limit: number): Promise<number[]> {
    const { slices } = this.terms;
    if (slices.isDue) await slices.next();
    const span = { from: to, to: from };
    let lacked = 0;
    let mayBeErased = false;
    for (const { cursor, key } of family.lacking) {
      const summary = await cursor.summarize(key, { from, to });
      if (summary === undefined) continue;
      lacked += summary.count;
      span.from = Math.min(span.from, summary.oldest.index);
      span.to = Math.max(span.to, summary.newest.index);
    }
    if (lacked === 0) return [];
    // A pass links an event only once, but several passes may link the same event.
    const byPass = new Map<string, number>();
    for (const { cursor, key } of family.gaining) {
      const summary = await cursor.summarize(key, span);
      if (summary === undefined) continue;
      byPass.set(passIn(key), (byPass.get(passIn(key)) ?? 0) + summary.count);
      // A purge may have removed an event's own posting, but not yet that of its link.
      mayBeErased ||= (this.hidden?.firstFrom(summary.oldest.first) ?? UNLIMITED) <= summary.newest.last;
    }
    if (!mayBeErased && [...byPass.values()].includes(lacked)) return [];
    if (byPass.size === 0 || span.from === span.to) return await recordsOf(family.lacking, span, limit);
    const middle = Math.floor((span.from + span.to) / 2);
    const older = await this.bisect(family, { from: span.from, to: middle }, limit);
    if (older.length === limit) return older;
    return [...older, ...(await this.bisect(family, { from: middle + 1, to: span.to }, limit - older.length))];
  }

  private hasName(key: string): boolean {
    return suffixHasName(key.slice(prefixOf(key).length), this.terms.tagName);
  }
}

function prefixOf(key: string): string {
  if (isNamespaceKey(key)) return key;
  return key.slice(0, key.charCodeAt(0) === KEY_KINDS.type ? 1 + TYPE_HASH_BYTES : COMPONENT_PREFIX_BYTES);
}

/** Returns undefined if events without a type match, because they have no type key. */
async function keysOfTypes(types: readonly string[], counter: KeyCounter): Promise<CountedKeys | undefined> {
  const sets: CountedKeys[] = [];
  for (const type of types) {
    const set = type === '' ? undefined : await counter.count(typeKey(typeHashOf(type)), UNLIMITED);
    if (set === undefined) return undefined;
    sets.push(set);
  }
  return sets.length === 0 ? undefined : counter.unionOf(sets);
}

async function recordsOf(keys: readonly PartKey[], span: Span, limit: number): Promise<number[]> {
  const indexes: number[] = [];
  for (const { cursor, key } of keys) {
    const end = indexes.length + limit;
    await cursor.visit(key, span, false, ({ index }) => indexes.push(index) < end);
  }
  return firstOf(indexes, limit);
}

function firstOf(indexes: readonly number[], limit: number): number[] {
  return [...new Set(indexes)].sort((left, right) => left - right).slice(0, limit);
}
