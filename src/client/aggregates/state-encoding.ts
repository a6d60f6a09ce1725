import { isDeepStrictEqual } from 'node:util';
import { LIMITS } from '../../base/index.ts';
import { packState, unpackState } from '../../codecs/index.ts';
import { isTypedEvent, withDefaultOccurrence } from '../options/default-occurrence.ts';
import { withJsonForm } from '../options/metadata.ts';
import { isFrozenConstant, isObject } from './state-copy.ts';

const SUPPORTED: ReadonlySet<unknown> = new Set([Object, Array, Map, Set, Date, RegExp].map((type) => type.prototype));

/** Encodes a state for a snapshot. Throws if it is too large, or if decoding would not restore it exactly. */
export function encodeState(state: unknown): Uint8Array {
  requirePlainData(state);
  const bytes = packState(state);
  if (bytes.byteLength > LIMITS.aggregateSnapshotBytes)
    throw new Error(`the state has ${bytes.byteLength} bytes, and the limit is ${LIMITS.aggregateSnapshotBytes}`);
  if (!isDeepStrictEqual(unpackState(bytes), state)) throw unsupported('a value that encoding would change');
  return bytes;
}

/** Gives the events and the metadata in a decoded state the hidden properties that encoding has left out. */
export function restoreEventForms(state: unknown): void {
  // The loop also visits the values that are added while it runs.
  const values = new Set([state]);
  for (const value of values) {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) continue;
    if ('metadata' in value && value.metadata instanceof Map) withJsonForm(value.metadata);
    if (isTypedEvent(value) && !('occurredAt' in value)) withDefaultOccurrence(value);
    for (const child of value instanceof Map || value instanceof Set ? value.values() : Object.values(value))
      if (typeof child === 'object') values.add(child);
  }
}

/**
 * Throws if the state contains a value that encoding would lose, and that a deep comparison would miss or could not
 * identify.
 */
function requirePlainData(state: unknown): void {
  // The loop also visits the values that are added while it runs.
  const values = new Set([state]);
  for (const value of values) {
    if (typeof value === 'function' || typeof value === 'symbol') throw unsupported(`a ${typeof value}`);
    if (isObject(value) && !ArrayBuffer.isView(value)) for (const child of childrenOf(value)) values.add(child);
  }
}

function childrenOf(value: object): Iterable<unknown> {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null) throw unsupported('an object without a prototype');
  if (!SUPPORTED.has(prototype)) throw unsupported(`an instance of ${prototype.constructor?.name}`);
  if (value instanceof Map) return [...value.keys(), ...value.values()];
  if (value instanceof Set || Array.isArray(value)) return value;
  if (prototype !== Object.prototype) return [];
  if (isFrozenConstant(value)) throw unsupported('a frozen constant, which would lose its identity');
  return Reflect.ownKeys(value).map((key) => {
    const property = Object.getOwnPropertyDescriptor(value, key);
    if (property?.enumerable === true && 'value' in property) return property.value;
    if (key === 'occurredAt' && isTypedEvent(value)) return undefined;
    throw unsupported(`the accessor or non-enumerable property ${String(key)}`);
  });
}

function unsupported(what: string): Error {
  return new Error(`the state contains ${what}; convert it with snapshot.serialize and snapshot.deserialize`);
}
