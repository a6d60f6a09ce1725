/*
 * Converts the queries that programs and JSON documents supply. Protocol Buffers cannot tell an empty list from an
 * omitted one, so empty lists must be detected here, before they would silently match everything.
 */
import { EMPTY_SELECTIONS_VARIABLE, invalidArgument } from '../base/index.js';
import type { QueryItem, QueryTerms } from './query.js';
import { excerpt } from './text.js';

/** Stored filters are shown with plural keys, so both forms are accepted. */
const ITEM_KEYS: ReadonlyMap<string, keyof QueryItem> = new Map([
  ['glob', 'globs'],
  ['globs', 'globs'],
  ['subtree', 'subtrees'],
  ['subtrees', 'subtrees'],
  ['templates', 'templates'],
  ['types', 'types'],
  ['tags', 'tags'],
]);

/** Checks only the shape; `compileQuery` checks the values. Throws INVALID_ARGUMENT, which names `field`. */
export function queryItemsFrom(value: unknown, field: string): QueryItem[] {
  if (!Array.isArray(value)) throw invalidArgument(`${field}: must be an array of items, such as [{"tags":["a"]}]`);
  if (value.length === 0) throw invalidArgument(`${field}: at least one item is required`);
  return Array.from(value, (item, at) => queryItemFrom(item, `${field}[${at}]`));
}

export function queryItemFrom(value: unknown, field: string): QueryItem {
  if (typeof value !== 'object' || value === null || Symbol.iterator in value)
    throw invalidArgument(`${field}: must be an object with glob, types or tags`);
  const item: { -readonly [Key in keyof QueryItem]: string[] } = {};
  for (const [name, texts] of Object.entries(value)) {
    if (texts === undefined) continue;
    const key = ITEM_KEYS.get(name);
    if (key === undefined)
      throw invalidArgument(`${field}: the key ${excerpt(name)} is unknown: use glob, types or tags`);
    item[key] = [...(item[key] ?? []), ...requiredTextsFrom(texts, `${field}.${name}`)];
  }
  if (Object.keys(item).length > 0) return item;
  throw invalidArgument(`${field}: an item needs a glob, types or tags; it would match everything`);
}

/** Accepts a string or a list of at least one. */
export function requiredTextsFrom(value: unknown, field: string): string[] {
  const texts = typeof value === 'string' ? [value] : textsFrom(value, field);
  if (texts.length === 0) refuseEmptyList(field);
  return texts;
}

/** Refuses an empty list of globs that would send every namespace to a receiver, which cannot be undone. */
export function checkWebhookGlobs(terms: Parameters<typeof emptyTermOf>[0], field: string): void {
  if (terms.globs !== undefined && (terms.subtrees ?? terms.templates) === undefined && emptyTermOf(terms))
    requiredTextsFrom(terms.globs, field);
}

/** How to treat an {@link EmptyTerm}. It can mean "all", or be a computed list that came out empty. */
export const EMPTY_SELECTIONS = ['warn', 'refuse'] as const;
export type EmptySelections = (typeof EMPTY_SELECTIONS)[number];

/** An empty list of globs or types that widens a filter or condition. */
export interface EmptyTerm {
  readonly key: string;
  readonly warning: string;
}

export interface TermKeys {
  readonly globs: string;
  readonly types: string;
  readonly subtrees?: string;
}

/**
 * `keys` are the caller's names, without `subtrees` if its call has none. A filter with every key has no empty term,
 * because the API returns that form.
 */
export function emptyTermOf(
  terms: { readonly [Key in keyof QueryTerms | 'where']?: unknown },
  keys: TermKeys = { globs: 'globs', types: 'types', subtrees: 'subtrees' },
): EmptyTerm | undefined {
  const { globs, types, exclude, where, ignoreCase, subtrees, templates } = terms;
  if (globs && types && exclude && where && ignoreCase !== undefined) return undefined;
  const isEmpty = (list: unknown): boolean => Array.isArray(list) && list.length === 0;
  // Subtrees and templates are alternatives to globs, so they still restrict the namespaces.
  if (isEmpty(globs) && (subtrees ?? templates) === undefined) {
    const guard =
      keys.subtrees === undefined
        ? `set ${EMPTY_SELECTIONS_VARIABLE}=refuse to refuse it`
        : `pass a computed list as ${keys.subtrees}, which is refused if empty`;
    const warning = `${keys.globs}: an empty list selects all namespaces; ${guard}, or use /**/* to select all`;
    return { key: keys.globs, warning };
  }
  if (!isEmpty(types)) return undefined;
  return { key: keys.types, warning: `${keys.types}: an empty list selects all types; omit the key if you mean that` };
}

export function refuseEmptyList(field: string): never {
  throw invalidArgument(`${field}: must not be empty, because it would match everything`);
}

/** Copies an array of strings, so that the caller cannot change it later. */
export function textsFrom(value: unknown, field: string): string[] {
  if (!Array.isArray(value)) throw invalidArgument(`${field}: must be an array of strings`);
  const texts = [...value];
  const at = texts.findIndex((text) => typeof text !== 'string');
  if (at >= 0) throw invalidArgument(`${field}[${at}]: must be a string`);
  return texts;
}
