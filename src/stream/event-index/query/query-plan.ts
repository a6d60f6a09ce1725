import type { TimeSlices } from '../../../async/index.ts';
import { type ItemMatcher, type NamespaceFilter, narrowed, type Query } from '../../../event/index.ts';
import {
  compareKeys,
  exactRange,
  type KeyRange,
  keyAfter,
  keyRangesOf,
  linkedKeyIn,
  linkRangeOf,
  rangeBelow,
  tagKey,
  textOf,
  typeHashIn,
  typeHashOf,
  typeKey,
  UNLISTED_TAGS,
} from '../keys/keys.ts';
import type { IndexPart, KeyCursor, PartShapes, Span } from '../keys/posting.ts';
import { type Shape, shapeOfGlob } from '../keys/shapes.ts';
import { ComponentPlan } from './component-plan.ts';

/** A set of index keys whose postings include all events that match one item of a query. */
export interface KeySet {
  /** Disjoint, in ascending order. */
  readonly ranges: readonly KeyRange[];
  /** If the keys are namespaces, only those that match this filter belong to the set. */
  readonly namespaces?: NamespaceFilter | undefined;
  /** If the keys are those of a tag, only the types whose namespaces may match one of these belong to the set. */
  readonly patterns?: readonly Shape[] | undefined;
  /** Whether the postings hold ids instead of copies. */
  readonly isById?: boolean | undefined;
}

/** Whether a key in the ranges of a set belongs to it. */
export function hasKey({ namespaces, patterns }: KeySet, key: string, shapes: PartShapes | undefined): boolean {
  if (namespaces !== undefined) return namespaces.matches(textOf(key));
  return patterns === undefined || shapes?.mayMatch(typeHashIn(key), patterns) !== false;
}

/** The alternative ways to answer one item of a query. */
export interface Choice {
  readonly sets: readonly KeySet[];
  readonly components: ComponentPlan;
  /** The `after` of the last part that had too many names, so that the next window need not try them again. */
  manyNamesAfter?: number;
  /** The component keys that were chosen instead of names, by part. */
  chosen?: WeakMap<IndexPart, ChosenKeys>;
}

/** Keys that list all candidates in a span. The span ends within its part, so later records do not outdate them. */
export interface ChosenKeys extends Span {
  readonly set: KeySet;
  readonly events: number;
  /** A window that may examine more names than this must choose again. */
  readonly names: number;
}

export interface QueryPlan {
  readonly choices: readonly Choice[];
  /** Whether neither a prefix nor a component limits the namespaces, so that a scan is probably cheaper. */
  readonly isWide: boolean;
}

/** An item with more globs than this probably selects most types. */
const PATTERNS_MAX = 32;

export const UNLISTED_CHOICE: Choice = {
  sets: [{ ranges: [exactRange(UNLISTED_TAGS)] }],
  components: new ComponentPlan(),
};

const PLANS = new WeakMap<Query, QueryPlan>();

export function planOf(query: Query): QueryPlan {
  if (query.isReused !== true) return newPlan(query);
  return PLANS.getOrInsertComputed(query, newPlan);
}

function newPlan({ namespaces, items }: Query): QueryPlan {
  const choices = items?.map((item) => choiceOf(item, namespaces)) ?? [choiceByName(namespaces)];
  if (choices.some(isWide)) return { choices: [choiceByName(namespaces)], isWide: true };
  if (items?.some(({ tags }) => tags.length > 0)) choices.push(UNLISTED_CHOICE);
  return { choices, isWide: false };
}

function choiceOf(item: ItemMatcher, required: NamespaceFilter): Choice {
  return { sets: keySetsOf(item, required), components: new ComponentPlan(item.namespaces, required) };
}

function choiceByName(namespaces: NamespaceFilter): Choice {
  return { sets: [namespaceKeys(namespaces)], components: new ComponentPlan(namespaces) };
}

function isWide({ sets, components }: Choice): boolean {
  const namespaces = sets[0]?.namespaces;
  return namespaces !== undefined && spansAll(namespaces) && !components.isUsable;
}

/** The choices that find the events of a plan under their link keys. */
export function linkChoicesOf({ choices }: QueryPlan): QueryPlan['choices'] {
  return choices
    .filter((choice) => choice !== UNLISTED_CHOICE)
    .map(({ sets, components }) => ({ sets: sets.map(linkKeysOf), components }));
}

function linkKeysOf({ ranges, namespaces, patterns, isById }: KeySet): KeySet {
  return {
    isById,
    ranges: ranges.map(linkRangeOf),
    patterns,
    namespaces: namespaces && { prefixes: [''], matches: (key) => namespaces.matches(linkedKeyIn(key)) },
  };
}

function keySetsOf({ namespaces: own, types, tags }: ItemMatcher, required: NamespaceFilter): KeySet[] {
  const hashes = [...new Set(types.map(typeHashOf))].sort(compareKeys);
  const globs = tags.length > 0 && types.length === 0 ? (own.globs ?? required.globs) : undefined;
  const patterns = globs !== undefined && globs.length <= PATTERNS_MAX ? globs.map(shapeOfGlob) : undefined;
  const sets = tags.map((tag) => tagKeys(tag, hashes, patterns));
  // The keys of a tag already select by type. Events without a type have no type key.
  if (tags.length === 0 && types.length > 0 && !types.includes(''))
    sets.push({ ranges: hashes.map((hash) => rangeBelow(typeKey(hash))), isById: true });
  if (sets.length === 0 || !spansAll(own) || !spansAll(required)) sets.push(namespaceKeys(narrowed(own, required)));
  return sets;
}

function tagKeys(tag: string, typeHashes: readonly string[], patterns: KeySet['patterns']): KeySet {
  if (typeHashes.length > 0) return { ranges: typeHashes.map((hash) => exactRange(tagKey(tag, hash))) };
  const from = tagKey(tag);
  return { ranges: [{ from, end: `${from.slice(0, -1)}\x01`, isExact: false }], patterns };
}

function namespaceKeys(namespaces: NamespaceFilter): KeySet {
  return { ranges: keyRangesOf(namespaces), namespaces };
}

function spansAll({ names, prefixes }: NamespaceFilter): boolean {
  return names === undefined && prefixes.includes('');
}

/**
 * A set with at most this many events is chosen at once, because reading them costs less than counting the events of
 * another set.
 */
const FEW_EVENTS = 8;
/** Examining a key costs about as much as reading this many events. */
const EVENTS_PER_KEY = 2;

/**
 * Chooses the set with the fewest events in one part of the index. Counting reads two leaves per key, however many
 * events it has, and examines at most `keysMax` keys of a set.
 */
export async function cheapestOf(
  sets: readonly KeySet[],
  cursor: KeyCursor,
  span: Span,
  keysMax: number,
  shapes: PartShapes | undefined,
): Promise<{ readonly set: KeySet | undefined; readonly cost: number }> {
  let [cheapest] = sets;
  let least = Number.POSITIVE_INFINITY;
  for (const set of sets) {
    const cost = await costOf(set, cursor, span, Math.min(keysMax, least / EVENTS_PER_KEY), shapes);
    if (cost < least) [cheapest, least] = [set, cost];
    if (least <= FEW_EVENTS) break;
  }
  return { set: cheapest, cost: least };
}

/** The number of keys that are examined between two checks of the time slice. */
export const KEYS_AT_ONCE = 16;

/** Whether the ranges of a set hold at most `keysMax` keys. */
export async function hasAtMost(
  { ranges }: KeySet,
  keysMax: number,
  cursor: KeyCursor,
  slices: TimeSlices,
): Promise<boolean> {
  let keys = 0;
  for (const { from, end } of ranges)
    for (let key = cursor.seek(from); ; key = cursor.seek(keyAfter(key))) {
      if (key instanceof Promise) key = await key;
      if (key === undefined || key >= end) break;
      if (++keys > keysMax) return false;
      if (keys % KEYS_AT_ONCE === 0 && slices.isDue) await slices.next();
    }
  return true;
}

async function costOf(
  set: KeySet,
  cursor: KeyCursor,
  span: Span,
  keysMax: number,
  shapes: PartShapes | undefined,
): Promise<number> {
  let keys = 0;
  let events = 0;
  for (const { from, end } of set.ranges) {
    for (let key = await cursor.seek(from); key !== undefined && key < end; key = await cursor.seek(keyAfter(key))) {
      if (++keys > keysMax) return Number.POSITIVE_INFINITY;
      if (hasKey(set, key, shapes)) events += (await cursor.summarize(key, span))?.count ?? 0;
    }
  }
  return events + keys * EVENTS_PER_KEY;
}
