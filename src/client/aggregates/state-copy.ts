import { inspect, isDeepStrictEqual } from 'node:util';

/**
 * A deep copy of plain data: objects, arrays, maps, sets, dates and typed arrays. Instances of other classes may have
 * private state, so they are shared with the original. So are frozen constants, which keep their identity.
 */
export class StateCopy<State> {
  readonly state: State;
  private readonly copies = new Map<object, object>();
  /** The shared instances, each with its `inspect` output at the time of the copy. */
  private instances: Map<object, string> | undefined;

  constructor(original: State) {
    this.state = this.copyOf(original) as State;
    // The iteration includes the entries that it adds, so deep states need no recursion.
    for (const [source, copy] of this.copies) this.fill(source, copy);
  }

  /** A shared instance whose public fields have changed since the copy was made. */
  get mutatedInstance(): object | undefined {
    for (const [instance, look] of this.instances ?? []) if (fingerprintOf(instance) !== look) return instance;
    return undefined;
  }

  equals(state: State): boolean {
    try {
      return this.mutatedInstance === undefined && isDeepStrictEqual(this.state, state);
    } catch {
      // The state is too deep to compare.
      return false;
    }
  }

  private copyOf(value: unknown): unknown {
    if (!isObject(value)) return value;
    const copy = this.copies.get(value) ?? shallowCopyOf(value);
    if (copy === undefined) {
      this.instances ??= new Map();
      if (this.instances.size < WATCHED_INSTANCES) this.instances.set(value, fingerprintOf(value));
    } else if (copy !== value) this.copies.set(value, copy);
    return copy ?? value;
  }

  private fill(source: object, copy: object): void {
    if (copy instanceof Map)
      for (const [key, value] of source as typeof copy) copy.set(this.copyOf(key), this.copyOf(value));
    else if (copy instanceof Set) for (const value of source as typeof copy) copy.add(this.copyOf(value));
    else if (Array.isArray(copy)) for (let at = 0; at < copy.length; at++) copy[at] = this.copyOf(copy[at]);
    else if (!ArrayBuffer.isView(copy))
      for (const key of Reflect.ownKeys(source)) {
        // Descriptors keep getters working.
        const property = Object.getOwnPropertyDescriptor(source, key) ?? {};
        if (isObject(property.value)) property.value = this.copyOf(property.value);
        Object.defineProperty(copy, key, property);
      }
  }
}

/** Limits the cost of a state that consists of many instances. */
const WATCHED_INSTANCES = 4;

function fingerprintOf(instance: object): string {
  return inspect(instance, { depth: 3, getters: true, breakLength: Number.POSITIVE_INFINITY });
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}

export function isFrozenConstant(value: object): boolean {
  return Object.isFrozen(value) && !Object.values(value).some(isObject);
}

/** Containers are filled later. Returns undefined if the value cannot be copied. */
function shallowCopyOf(value: object): object | undefined {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null || Object.getPrototypeOf(prototype) === null)
    return isFrozenConstant(value) ? value : Object.create(prototype);
  if (prototype === Array.prototype) return [...(value as unknown[])];
  if (prototype === Map.prototype) return new Map();
  if (prototype === Set.prototype) return new Set();
  if (Buffer.isBuffer(value)) return Buffer.from(value);
  return prototype === Date.prototype || ArrayBuffer.isView(value) ? structuredClone(value) : undefined;
}
