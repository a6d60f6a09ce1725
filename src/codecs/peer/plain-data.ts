import { types } from 'node:util';
import { Packr } from 'msgpackr';
import { invalidArgument } from '../../base/index.ts';

/*
 * The encoding of relayed calls. A message is one MessagePack value. Null, booleans, numbers,
 * strings and bytes use their MessagePack types. Every other value is an array that starts with one of the tags below.
 *
 * MessagePack maps are not used, because they cannot distinguish an object from a Map, and msgpackr renames the key
 * `__proto__`, which is valid in event metadata.
 */
const TAG = {
  /** Followed by the elements. */
  array: 0,
  /** Followed by alternating keys and values. */
  object: 1,
  undefined: 2,
  /** Followed by alternating keys and values. */
  map: 3,
  /** Followed by the elements. */
  set: 4,
  /** Followed by a decimal string. */
  bigint: 5,
  /** Followed by the milliseconds since the epoch. */
  date: 6,
  /** Followed by UTF-16LE bytes. */
  utf16: 7,
} as const;

/** UTF-8 cannot represent a lone surrogate, and decoders may drop a leading byte order mark. */
const ALTERED_BY_UTF8 = /^\uFEFF|\p{Surrogate}/u;

const packr = new Packr({ useRecords: false, moreTypes: false, structuredClone: false, bundleStrings: false });

/** Encodes a class instance as an object with its own properties. Throws a TypeError for any other unlisted type. */
export function encodePlainData(value: unknown): Uint8Array {
  return packr.pack(tagged(value));
}

/** Returns byte arrays as Buffers that are views of the input. Throws INVALID_ARGUMENT if the input is malformed. */
export function decodePlainData({ buffer, byteOffset, byteLength }: Uint8Array): unknown {
  try {
    return untagged(packr.unpack(Buffer.from(buffer, byteOffset, byteLength)));
  } catch (cause) {
    throw invalidArgument('a forwarded call contains data that this node cannot decode', { cause });
  }
}

function tagged(value: unknown): unknown {
  switch (typeof value) {
    case 'number':
    case 'boolean':
      return value;
    case 'string':
      return ALTERED_BY_UTF8.test(value) ? [TAG.utf16, Buffer.from(value, 'utf16le')] : value;
    case 'undefined':
      return [TAG.undefined];
    case 'bigint':
      return [TAG.bigint, String(value)];
    case 'object':
      return value === null ? null : taggedObject(value);
    default:
      throw new TypeError(`a ${typeof value} is not plain data`);
  }
}

function taggedObject(value: object): unknown {
  if (Array.isArray(value)) return taggedElements(TAG.array, value);
  // Not `instanceof`, which fails for objects of another realm, as under Jest.
  const type = Object.prototype.toString.call(value);
  if (type === '[object Object]') return taggedEntries(TAG.object, Object.entries(value));
  if (types.isUint8Array(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  if (types.isMap(value)) return taggedEntries(TAG.map, value);
  if (types.isSet(value)) return taggedElements(TAG.set, value);
  if (types.isDate(value)) return [TAG.date, value.getTime()];
  throw new TypeError(`${type} is not plain data`);
}

function taggedElements(tag: number, elements: Iterable<unknown>): unknown[] {
  const list: unknown[] = [tag];
  for (const element of elements) list.push(tagged(element));
  return list;
}

function taggedEntries(tag: number, entries: Iterable<readonly [unknown, unknown]>): unknown[] {
  const list: unknown[] = [tag];
  for (const [key, value] of entries) list.push(tagged(key), tagged(value));
  return list;
}

function untagged(value: unknown): unknown {
  if (!Array.isArray(value)) {
    if (value === null || types.isUint8Array(value)) return value;
    if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') return value;
    throw new TypeError('the message uses an unexpected MessagePack type');
  }
  const [tag, first] = value;
  if (tag === TAG.array) return value.slice(1).map(untagged);
  if (tag === TAG.object) return untaggedObject(value);
  if (tag === TAG.undefined) return undefined;
  if (tag === TAG.map) return new Map(untaggedEntries(value));
  if (tag === TAG.set) return new Set(value.slice(1).map(untagged));
  if (tag === TAG.bigint && typeof first === 'string') return BigInt(first);
  if (tag === TAG.date && typeof first === 'number') return new Date(first);
  if (tag === TAG.utf16 && Buffer.isBuffer(first)) return first.toString('utf16le');
  throw new TypeError('the message has an unknown tag or a malformed value');
}

function untaggedObject(list: readonly unknown[]): object {
  const entries = untaggedEntries(list);
  if (entries.some(([key]) => typeof key !== 'string')) throw new TypeError('a property name is not a string');
  // Unlike an assignment, this makes `__proto__` an ordinary property.
  return Object.fromEntries(entries);
}

function untaggedEntries(list: readonly unknown[]): [unknown, unknown][] {
  if (list.length % 2 === 0) throw new TypeError('a key has no value');
  const entries: [unknown, unknown][] = [];
  for (let at = 1; at < list.length; at += 2) entries.push([untagged(list[at]), untagged(list[at + 1])]);
  return entries;
}
