/**
 * Stores a value as plain JSON beside its types, so that a program that ignores the types can still read it:
 *
 *     { at: new Date(0), ids: new Set([1n]) }
 *     value: { at: '1970-01-01T00:00:00.000Z', ids: ['1'] }
 *     types: { at: 'Date', ids: ['Set', { 0: 'bigint' }] }
 */
import type { StoredValue, Types } from './record.ts';

/** Browsers have none, and never decode a value. */
declare const Buffer: { from(text: string, encoding: 'base64'): Uint8Array };

/** Libraries return embeddings and samples in these. They are stored as arrays of numbers. */
const NUMBER_ARRAYS = [
  ...[Int8Array, Int16Array, Int32Array, Uint8ClampedArray, Uint16Array, Uint32Array],
  ...[Float32Array, Float64Array, BigInt64Array, BigUint64Array],
];

type NumberArray = (typeof NUMBER_ARRAYS)[number]['prototype'];
type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };
// biome-ignore lint/suspicious/noConfusingVoidType: the result of a step's function can be void
type Kept = Json | undefined | void | bigint | Date | Uint8Array | ArrayBuffer | NumberArray;
type AnyFunction = (...parameters: never[]) => unknown;

/**
 * A value as a run's record gives it back. `Date`, `bigint`, `Map`, `Set` and typed arrays stay what they were. Any
 * other instance has its JSON form, without its methods.
 */
export type Stored<Value> = unknown extends Value
  ? Value
  : Value extends Kept
    ? Value
    : Value extends AnyFunction | symbol
      ? undefined
      : Value extends { toJSON(): infer Form }
        ? Stored<Form>
        : StoredContainer<Value>;

type StoredContainer<Value> =
  Value extends ReadonlyMap<infer Key, infer Item>
    ? Map<Stored<Key>, Stored<Item>>
    : Value extends ReadonlySet<infer Item>
      ? Set<Stored<Item>>
      : Value extends readonly unknown[]
        ? { [Index in keyof Value]: Stored<Value[Index]> }
        : // A type does not show which properties are getters, which JSON omits. Those of a `Response` all are.
          Value extends { readonly bodyUsed: boolean }
          ? Record<never, never>
          : { [Key in keyof Value as Value[Key] extends AnyFunction ? never : Key]: Stored<Value[Key]> };

/** Throws a TypeError if the value contains itself. */
export function encode(value: unknown): StoredValue {
  return encodePart(value, new Set());
}

function encodePart(value: unknown, ancestors: Set<object>): StoredValue {
  if (typeof value === 'bigint') return { value: String(value), types: 'bigint' };
  // JSON has no negative zero, and the first execution must see what a replay sees.
  if (typeof value === 'number')
    return Number.isFinite(value) ? { value: value + 0 } : { value: null, types: `${value}` };
  if (typeof value === 'function' || typeof value === 'symbol') return {};
  if (typeof value !== 'object' || value === null) return { value };
  if (ancestors.has(value)) throw new TypeError('it contains itself');
  ancestors.add(value);
  const encoded = encodeObject(value, ancestors);
  ancestors.delete(value);
  return encoded;
}

function encodeObject(value: object, ancestors: Set<object>): StoredValue {
  // A test runner can give its tests their own classes, so `instanceof` would not do.
  const type = Object.prototype.toString.call(value).slice('[object '.length, -1);
  if (type === 'Date') return { value: (value as Date).toJSON(), types: type };
  if (['String', 'Number', 'Boolean', 'BigInt'].includes(type)) return encodePart(value.valueOf(), ancestors);
  if (type === 'ArrayBuffer' || type === 'Uint8Array')
    return { value: new Uint8Array(value as ArrayBuffer).toBase64(), types: 'toJSON' in value ? 'Buffer' : type };
  if ('toJSON' in value && typeof value.toJSON === 'function') {
    const form: unknown = value.toJSON();
    if (form !== value) return encodePart(form, ancestors);
  }
  if (type === 'Map' || type === 'Set' || NUMBER_ARRAYS.some(({ name }) => name === type)) {
    const items = encodePart([...(value as Iterable<unknown>)], ancestors);
    return { value: items.value, types: [type, items.types ?? {}] };
  }
  if (Array.isArray(value)) {
    const items = Array.from(value, (item) => encodePart(item, ancestors));
    const filled = items.map((item) => (item.value === undefined ? { value: null, types: 'undefined' } : item));
    return { value: filled.map((item) => item.value), types: typesOf([...filled.entries()]) };
  }
  const parts = Object.entries(value).map(([key, part]) => [key, encodePart(part, ancestors)] as const);
  const kept = parts.flatMap(([key, part]) => (part.value === undefined ? [] : [[key, part.value]]));
  return { value: Object.fromEntries(kept), types: typesOf(parts) };
}

function typesOf(parts: readonly (readonly [string | number, StoredValue])[]): Types | undefined {
  const typed = parts.filter(([, { types }]) => types !== undefined);
  return typed.length === 0 ? undefined : Object.fromEntries(typed.map(([key, { types = {} }]) => [key, types]));
}

const DECODERS = new Map<unknown, (json: never) => unknown>([
  ['undefined', () => undefined],
  ['NaN', () => Number.NaN],
  ['Infinity', () => Number.POSITIVE_INFINITY],
  ['-Infinity', () => Number.NEGATIVE_INFINITY],
  ['bigint', (text) => BigInt(text)],
  ['Date', (text: string | null) => new Date(text ?? Number.NaN)],
  ['Buffer', (text) => Buffer.from(text, 'base64')],
  ['Uint8Array', (text) => Uint8Array.fromBase64(text)],
  ['ArrayBuffer', (text) => Uint8Array.fromBase64(text).buffer],
  ['Map', (entries) => new Map(entries)],
  ['Set', (items) => new Set(items)],
  ...NUMBER_ARRAYS.map((type) => [type.name, (items: []) => new type(items)] as const),
]);

/** The result is a copy, so that its user cannot change the record. */
export function decode({ value, types }: StoredValue): unknown {
  try {
    return withTypes(copyOf(value), types ?? {});
  } catch {
    // Any program can write a signal. Types that do not fit its value must not make the run unreadable.
    return copyOf(value);
  }
}

function copyOf(json: unknown): unknown {
  return typeof json === 'object' ? JSON.parse(JSON.stringify(json)) : json;
}

/** Changes `json` in place. */
function withTypes(json: unknown, types: Types): unknown {
  if (typeof types === 'string' || Array.isArray(types)) {
    const [type, inner = {}] = typeof types === 'string' ? [types] : types;
    const decoder = DECODERS.get(type);
    return decoder === undefined ? json : decoder(withTypes(json, inner) as never);
  }
  const parts = json as Record<string, unknown>;
  for (const [key, inner] of Object.entries(types))
    if (Object.hasOwn(parts, key)) parts[key] = withTypes(parts[key], inner);
  return json;
}
