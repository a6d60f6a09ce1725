import { invalidArgument, LIMITS } from '../base/index.ts';
import type { Event } from './event.ts';
import type { NamespaceFilter } from './glob.ts';
import {
  compileNamespaces,
  matchesDotted,
  type NamespaceSelectors,
  type NamespaceTerms,
  narrowed,
  selectsNamespaces,
  unionOf,
} from './namespace-filter.ts';
import { canonicalTags, checkTags, NO_TAGS } from './tags.ts';
import { type TermNames, TOP_LEVEL_NAMES } from './term-names.ts';
import { utf8Length } from './text.ts';

/** An event matches if it is in one of the namespaces, has one of the types and has all of the tags. */
export interface QueryItem extends NamespaceSelectors {
  readonly types?: readonly string[] | undefined;
  readonly tags?: readonly string[] | undefined;
}

/** The terms that filters and append conditions share. An event must satisfy all of them. Empty lists are ignored. */
export interface QueryTerms extends QueryItem, NamespaceTerms {
  /** An event must match one of these items. */
  readonly anyOf?: readonly QueryItem[] | undefined;
}

/** A compiled query. An event matches if it is in `namespaces` and matches one of the items, if there are any. */
export interface Query {
  /** Set if this object serves many reads, so that its plan is worth keeping. */
  readonly isReused?: boolean;
  readonly namespaces: NamespaceFilter;
  /** Undefined if only the namespace matters. Empty if the terms contradict each other, so that nothing matches. */
  readonly items?: readonly ItemMatcher[] | undefined;
}

/** A compiled item. It includes the types and tags that the query requires of all events. */
export interface ItemMatcher {
  /** Applies in addition to the namespaces of the query. */
  readonly namespaces: NamespaceFilter;
  /** If empty, all types match. An empty string matches events without a type. */
  readonly types: readonly string[];
  /** Sorted and distinct. */
  readonly tags: readonly string[];
}

/** The fields of an event that a query tests. */
export type QueriedFields = Pick<Event, 'namespace'> & Partial<Pick<Event, 'type' | 'tags'>>;

/** The namespaces of an item that adds no restriction to those of its query. */
export const ANY_NAMESPACE: NamespaceFilter = { prefixes: [''], matches: () => true };

/** Throws INVALID_ARGUMENT, which names the invalid term, such as `anyOf[1].tags[0]`. */
export function compileQuery(terms: QueryTerms, names = TOP_LEVEL_NAMES): Query {
  const { types = [], tags = NO_TAGS, anyOf = [], exclude, ignoreCase } = terms;
  if (isQuery(terms)) checkQuery(terms, names);
  if (anyOf.length === 0) {
    const namespaces = compileNamespaces(terms, names);
    if (types.length + tags.length === 0) return { namespaces };
    return { namespaces, items: [{ namespaces: ANY_NAMESPACE, types, tags: canonicalTags(tags) }] };
  }
  // System namespaces match only if the query or the item selects them.
  const hasOwn = selectsNamespaces(terms) || !anyOf.some(selectsNamespaces);
  const matchDotted = matchesDotted(terms);
  const selected = anyOf.map((item, at) =>
    hasOwn && !selectsNamespaces(item)
      ? ANY_NAMESPACE
      : compileNamespaces({ ...item, exclude: hasOwn ? [] : exclude, ignoreCase, matchDotted }, names.item(at)),
  );
  const union = selected.includes(ANY_NAMESPACE) ? ANY_NAMESPACE : unionOf(selected);
  const namespaces = hasOwn ? narrowed(compileNamespaces(terms, names), union) : union;
  if (![terms, ...anyOf].some((item) => item.types?.length || item.tags?.length)) return { namespaces };
  return {
    namespaces,
    items: anyOf
      .map((item, at) => matcherOf(item, selected[at] ?? ANY_NAMESPACE, terms))
      .filter((item) => item !== undefined),
  };
}

/** Returns undefined if the item and the query have no type in common. */
function matcherOf(item: QueryItem, namespaces: NamespaceFilter, query: QueryItem): ItemMatcher | undefined {
  const own = item.types ?? [];
  const required = query.types ?? [];
  const hasBoth = own.length > 0 && required.length > 0;
  const types = hasBoth ? own.filter((type) => required.includes(type)) : [...own, ...required];
  if (hasBoth && types.length === 0) return undefined;
  return { namespaces, types, tags: canonicalTags([...(item.tags ?? []), ...(query.tags ?? [])]) };
}

export function matchesQuery({ namespaces, items }: Query, event: QueriedFields): boolean {
  return (items === undefined || matchesItems(items, event)) && namespaces.matches(event.namespace);
}

export function matchesItems(items: readonly ItemMatcher[], event: QueriedFields): boolean {
  return items.some((item) => matchesItem(item, event));
}

export function matchesItem(item: ItemMatcher, { namespace, type = '', tags = NO_TAGS }: QueriedFields): boolean {
  if (item.types.length > 0 && !item.types.includes(type)) return false;
  return item.tags.every((tag) => tags.includes(tag)) && item.namespaces.matches(namespace);
}

/**
 * Whether the terms include tags, items, subtrees or templates. The keys
 * of stored snapshots depend on this result.
 */
export function isQuery({ tags, anyOf, subtrees, templates }: QueryTerms): boolean {
  return Boolean(tags?.length || anyOf?.length || subtrees?.length || templates?.length);
}

/** Whether an item restricts nothing, and so would match every event. */
export function isEmptyItem(item: QueryItem): boolean {
  return !selectsNamespaces(item) && !item.types?.length && !item.tags?.length;
}

/** Checks the limits before anything is compiled, because they limit the cost of compiling and matching. */
function checkQuery(terms: QueryTerms, names: TermNames): void {
  const { anyOf = [] } = terms;
  const field = names.field || 'filter';
  checkLimit(names.list('anyOf'), anyOf.length, LIMITS.queryItems, 'items');
  checkTags(terms.tags ?? NO_TAGS, names.list('tags'), names);
  for (const [at, item] of anyOf.entries()) checkItem(item, names.item(at));
  checkSize([terms, ...anyOf], field, 1);
}

/** Checks that the items together are no larger than `queries` queries may be. */
export function checkSize(items: readonly QueryItem[], field: string, queries: number): void {
  let patternCount = 0;
  let patternBytes = 0;
  let templateCount = 0;
  let otherBytes = 0;
  for (const { globs, subtrees, templates, types, tags } of items) {
    patternCount += (globs?.length ?? 0) + (subtrees?.length ?? 0);
    patternBytes += bytesOf(globs) + bytesOf(subtrees);
    templateCount += templates?.length ?? 0;
    otherBytes += bytesOf(templates) + bytesOf(types) + bytesOf(tags);
  }
  checkLimit(field, patternCount, queries * LIMITS.queryGlobs, 'globs and subtrees');
  checkLimit(field, patternBytes, queries * LIMITS.queryGlobBytes, 'bytes of globs and subtrees');
  checkLimit(field, templateCount, queries * LIMITS.queryTemplates, 'templates');
  checkLimit(field, patternBytes + otherBytes, queries * LIMITS.queryBytes, 'bytes');
}

function checkItem(item: QueryItem, names: TermNames): void {
  const { types = [], tags = NO_TAGS } = item;
  if (isEmptyItem(item))
    throw invalidArgument(`${names.field}: an item needs a glob, types or tags; it would match everything`);
  checkLimit(names.list('types'), types.length, LIMITS.filterTerms, 'types');
  for (const [at, type] of types.entries()) {
    if (type === '') throw invalidArgument(`${names.entry('types', at)}: a type must not be empty`);
    if (utf8Length(type) === undefined)
      throw invalidArgument(`${names.entry('types', at)}: contains a lone surrogate, which is not Unicode text`);
  }
  checkTags(tags, names.list('tags'), names);
}

function checkLimit(field: string, count: number, limit: number, unit: string): void {
  if (count > limit) throw invalidArgument(`${field}: ${count} ${unit} exceed the limit of ${limit}`);
}

function bytesOf(texts: readonly string[] | undefined): number {
  return texts?.reduce(addBytes, 0) ?? 0;
}

function addBytes(sum: number, text: string): number {
  return sum + (utf8Length(text) ?? text.length);
}
