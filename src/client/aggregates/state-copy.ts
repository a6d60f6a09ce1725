import { invalidArgument } from '../../base/index.ts';
import { emptyMapLike } from '../options/metadata.ts';

/**
 * Copies plain data deeply: objects, arrays, maps, sets, dates and typed arrays. Frozen constants keep their identity.
 * Instances of other classes may have private state, so they are refused.
 */
export function copyOfState<State>(original: State): State {
  if (!isObject(original)) return original;
  const copies = new Map<object, object>();
  const copyOf = (value: unknown): unknown => {
    if (!isObject(value)) return value;
    const copy = copies.get(value) ?? shallowCopyOf(value);
    if (copy === undefined)
      throw invalidArgument(
        `initial: contains an instance of ${value.constructor?.name}, which all loads would share; pass a function ` +
          'that creates the state as the clone option, or { clone: (state) => state } if the state is immutable',
      );
    if (copy !== value) copies.set(value, copy);
    return copy;
  };
  const state = copyOf(original) as State;
  // The loop also visits the entries that are added while it runs, so deep states need no recursion.
  for (const [source, copy] of copies) fill(source, copy, copyOf);
  return state;
}

function fill(source: object, copy: object, copyOf: (value: unknown) => unknown): void {
  if (copy instanceof Map) for (const [key, value] of source as typeof copy) copy.set(copyOf(key), copyOf(value));
  else if (copy instanceof Set) for (const value of source as typeof copy) copy.add(copyOf(value));
  else if (Array.isArray(copy)) for (let at = 0; at < copy.length; at++) copy[at] = copyOf(copy[at]);
  else if (!ArrayBuffer.isView(copy))
    for (const key of Reflect.ownKeys(source)) {
      // Copy property descriptors, so that getters keep working.
      const property = Object.getOwnPropertyDescriptor(source, key) ?? {};
      if (isObject(property.value)) property.value = copyOf(property.value);
      Object.defineProperty(copy, key, property);
    }
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}

export function isFrozenConstant(value: object): boolean {
  return Object.isFrozen(value) && !Object.values(value).some(isObject);
}

/** Makes a shallow copy. Containers are filled later. Returns undefined if the value cannot be copied. */
function shallowCopyOf(value: object): object | undefined {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null || Object.getPrototypeOf(prototype) === null)
    return isFrozenConstant(value) ? value : Object.create(prototype);
  if (prototype === Array.prototype) return [...(value as unknown[])];
  if (prototype === Map.prototype) return emptyMapLike(value);
  if (prototype === Set.prototype) return new Set();
  if (Buffer.isBuffer(value)) return Buffer.from(value);
  return prototype === Date.prototype || ArrayBuffer.isView(value) ? structuredClone(value) : undefined;
}
