/*
 * Checks the input of calls that erase, discard or grant. An omitted term restricts nothing, so a term that is present
 * must have a value: ignoring it would widen the call.
 */
import { invalidArgument } from '../base/index.ts';
import { requiredTextsFrom, requireValue, textsFrom } from './query-input.ts';
import { excerpt } from './text.ts';

/** Throws INVALID_ARGUMENT, which names `field`. It is called for every key that is present, even if undefined. */
export type TermCheck = (value: unknown, field: string) => void;

export type TermChecks<Terms> = { readonly [Key in keyof Terms]-?: TermCheck };

/** Checks each term of an object, and rejects unknown keys. `path` precedes the keys in errors. */
export function checkSelection(
  value: unknown,
  checks: Readonly<Record<string, TermCheck>>,
  field: string,
  path = `${field}.`,
): void {
  if (typeof value !== 'object' || value === null || Symbol.iterator in value || 'then' in value)
    throw invalidArgument(`${field}: must be a plain object`);
  for (const key in value)
    if (!Object.hasOwn(checks, key))
      throw invalidArgument(
        `${field}: the key ${excerpt(key)} is unknown; valid keys: ${Object.keys(checks).join(', ')}`,
      );
  for (const [key, check] of Object.entries(checks)) if (key in value) check(Reflect.get(value, key), path + key);
}

/** A list that may be empty, such as the namespaces to exclude. */
export function checkList(value: unknown, field: string): void {
  requireValue(value, field);
  const blank = textsFrom(value, field).indexOf('');
  if (blank >= 0) throw invalidArgument(`${field}[${blank}]: must not be an empty string`);
}

/** A list that would restrict nothing if it were empty. */
export function checkRestriction(value: unknown, field: string): void {
  checkList(value, field);
  requiredTextsFrom(value, field);
}

/** Extends the check of a list to a single string. */
export function orSingle(check: TermCheck): TermCheck {
  return (value, field) => check(typeof value === 'string' ? [value] : value, field);
}

/** An option whose default does not widen the selection, so it may be undefined. */
export function optionOfType(type: 'string' | 'boolean'): TermCheck {
  return (value, field) => {
    if (value !== undefined && typeof value !== type)
      throw invalidArgument(`${field}: must be a value of type ${type}`);
  };
}

/** The items of a query, each with the given terms. */
export function itemsWith(checks: Readonly<Record<string, TermCheck>>): TermCheck {
  return (value, field) => {
    requireValue(value, field);
    if (!Array.isArray(value) || value.length === 0)
      throw invalidArgument(`${field}: must be an array of at least one item, such as [{"tags":["a"]}]`);
    for (const [at, item] of value.entries()) checkSelection(item, checks, `${field}[${at}]`);
  };
}
