/*
 * Converts the queries that programs and JSON documents supply. Protocol Buffers cannot tell an empty list from an
 * omitted one, so empty lists must be detected here, before they would silently match everything.
 */
import { type FlotillaError, invalidArgument } from '../base/index.ts';
import type { QueryItem } from './query.ts';
import { excerpt } from './text.ts';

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
  checkSelectingKeys(value, `${field}.`);
  const item: { -readonly [Key in keyof QueryItem]: string[] } = {};
  for (const [name, texts] of Object.entries(value)) {
    if (texts === undefined || texts === UNRESTRICTED) continue;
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
  if (texts.length === 0) throw emptyList(field);
  return texts;
}

/**
 * The empty list in a filter or permission that the client returns. As input, it stands for an omitted key. It is
 * frozen, and whatever a program derives from it is another list, so a computed list is never taken for it.
 */
export const UNRESTRICTED: readonly string[] = Object.freeze([]);

export function orUnrestricted(list: readonly string[]): readonly string[] {
  return list.length === 0 ? UNRESTRICTED : list;
}

/** These are alternatives, so one with a value restricts the namespaces. */
const NAMESPACE_KEYS = ['glob', 'globs', 'subtree', 'subtrees', 'templates'];
const OTHER_KEYS = ['types', 'tags', 'anyOf'];

/** Refuses a key of a filter, item or condition that would select everything because it is empty or has no value. */
export function checkSelectingKeys(terms: object, path = ''): void {
  const isBlank = (value: unknown): boolean => value === undefined || (Array.isArray(value) && value.length === 0);
  const hasNamespaces = NAMESPACE_KEYS.some((key) => !isBlank(Reflect.get(terms, key)));
  for (const key of hasNamespaces ? OTHER_KEYS : [...NAMESPACE_KEYS, ...OTHER_KEYS]) {
    const value: unknown = Reflect.get(terms, key);
    if (key in terms) requireValue(value, path + key);
    if (value !== undefined && value !== UNRESTRICTED && isBlank(value)) throw emptyList(path + key);
  }
}

export function requireValue(value: unknown, field: string): void {
  if (value === undefined || value === null || value === '')
    throw invalidArgument(`${field}: has no value; omit the key if it should not apply`);
}

function emptyList(field: string): FlotillaError {
  return invalidArgument(
    `${field}: must not be empty, because it would match everything; omit the key if you mean that`,
  );
}

/** Copies an array of strings, so that the caller cannot change it later. */
export function textsFrom(value: unknown, field: string): string[] {
  if (!Array.isArray(value)) throw invalidArgument(`${field}: must be an array of strings`);
  const texts = [...value];
  const at = texts.findIndex((text) => typeof text !== 'string');
  if (at >= 0) throw invalidArgument(`${field}[${at}]: must be a string`);
  return texts;
}
