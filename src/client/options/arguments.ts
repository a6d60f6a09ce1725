import { findWord, invalidArgument, LIMITS } from '../../base/index.ts';

/** The allowed type of an option. Undefined is always allowed. */
export type Kind = 'string' | 'number' | 'boolean' | 'function' | 'object' | 'signal';

/**
 * Untyped callers can pass anything. Throws INVALID_ARGUMENT naming any option whose type would cause a TypeError or be
 * misinterpreted.
 */
export function checkOptions(options: unknown, kinds: Readonly<Record<string, Kind>>, field = 'options'): void {
  if (typeof options !== 'object' || options === null) throw invalidArgument(`${field}: must be an object`);
  if (options.constructor !== Object) rejectContainer(options, field);
  for (const name in kinds) {
    const kind = kinds[name];
    const value: unknown = Reflect.get(options, name);
    if (value === undefined || (kind === 'signal' ? isSignal(value) : typeof value === kind && value !== null))
      continue;
    throw invalidArgument(`${name}: must be ${kind === 'signal' ? 'an AbortSignal' : `a value of type ${kind}`}`);
  }
}

/** The contents of these objects are not properties, so they would be mistaken for empty options. */
function rejectContainer(options: object, field: string): void {
  if (options instanceof Promise) throw invalidArgument(`${field}: is a Promise; await it first`);
  if (Symbol.iterator in options) throw invalidArgument(`${field}: must be a plain object, not an array or collection`);
  if (isSignal(options)) throw invalidArgument(`${field}: is an AbortSignal; pass { signal }`);
}

/** Returns the entry of `words` that matches `value`, ignoring case, or throws INVALID_ARGUMENT. */
export function wordOf<Word extends string>(value: unknown, words: readonly Word[], field: string): Word | undefined {
  if (value === undefined || words.includes(value as Word)) return value as Word | undefined;
  const word = findWord(words, value);
  if (word !== undefined) return word;
  throw invalidArgument(`${field}: ${String(value)} is not known; use ${words.join(words.length > 2 ? ', ' : ' or ')}`);
}

export function checkText(value: unknown, field: string): asserts value is string {
  if (typeof value !== 'string') throw invalidArgument(`${field}: must be a string`);
}

export function checkTexts(values: unknown, field: string): void {
  if (!Array.isArray(values)) throw invalidArgument(`${field}: must be an array`);
  for (const [position, value] of values.entries()) checkText(value, `${field}[${position}]`);
}

/** Pass 0 for `min` if the actor id is optional. */
export function checkActor(value: unknown, field: string, min: 0 | 1 = 1): void {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= LIMITS.actorIdMax) return;
  throw invalidArgument(`${field}: ${String(value)} is not a valid actor id; use ${min} to ${LIMITS.actorIdMax}`);
}

/** Uses duck typing, because a signal from another realm is not an instance of this realm's AbortSignal. */
function isSignal(value: unknown): boolean {
  return typeof value === 'object' && value !== null && 'aborted' in value && 'addEventListener' in value;
}
