/** A part of a value that an encoding would drop or replace. */
export class UnrepresentableValue extends TypeError {
  /** Its path from the root, such as `.tags[0]`. */
  path = '';
}

type Encoding = 'json' | 'msgpack';

/** Finds the first part of a value that the encoding would lose. An undefined property counts as absent. */
export function findUnrepresentable(
  value: unknown,
  encoding: Encoding,
  ancestors: object[] = [],
): UnrepresentableValue | undefined {
  switch (typeof value) {
    case 'string':
      return encoding === 'msgpack' && /\p{Surrogate}/u.test(value) ? found('a lone surrogate') : undefined;
    case 'boolean':
      return undefined;
    case 'number':
      return encoding === 'json' && !Number.isFinite(value) ? found(String(value)) : undefined;
    case 'undefined':
      return encoding === 'json' ? found('undefined') : undefined;
    case 'bigint':
      return encoding === 'json' && !('toJSON' in BigInt.prototype) ? found('a bigint') : undefined;
    case 'object': {
      if (value === null) return undefined;
      if (ancestors.includes(value)) return found('a circular reference');
      ancestors.push(value);
      const problem = inObject(value, encoding, ancestors);
      ancestors.pop();
      return problem;
    }
    default:
      return found(`a ${typeof value}`);
  }
}

function found(what: string): UnrepresentableValue {
  return new UnrepresentableValue(`it is ${what}`);
}

function inObject(value: object, encoding: Encoding, ancestors: object[]): UnrepresentableValue | undefined {
  const { toJSON }: { toJSON?: unknown } = value;
  if (typeof toJSON === 'function') {
    if (value instanceof Date) return Number.isNaN(value.getTime()) ? found('an invalid Date') : undefined;
    const form: unknown = value instanceof Uint8Array ? undefined : toJSON.call(value);
    if (form !== value) return form === undefined ? undefined : findUnrepresentable(form, encoding, ancestors);
  }
  if (Array.isArray(value)) return inElements(value, encoding, ancestors);
  if (value.constructor === Object) return inProperties(value, encoding, ancestors);
  if (encoding === 'msgpack') {
    if (value instanceof Uint8Array || value instanceof ArrayBuffer) return undefined;
    if (value instanceof Map || value instanceof Set) return inElements([...value], encoding, ancestors);
  }
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  if (encoding === 'json' && ['String', 'Number', 'Boolean'].includes(kind))
    return findUnrepresentable(value.valueOf(), encoding, ancestors);
  // Built-in objects keep their contents in internal slots, which the encoders do not see.
  if (kind !== 'Object' && (kind === 'Error' || Symbol.iterator in value || Object.keys(value).length === 0))
    return found(`${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}`);
  return hasOnlyGetters(value)
    ? found('an object without public fields or toJSON')
    : inProperties(value, encoding, ancestors);
}

function hasOnlyGetters(value: object): boolean {
  if (Object.keys(value).length > 0) return false;
  const inherited = Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(value) ?? {}));
  return inherited.some(([key, { get }]) => get !== undefined && key !== '__proto__');
}

function inElements(list: unknown[], encoding: Encoding, ancestors: object[]): UnrepresentableValue | undefined {
  for (let at = 0; at < list.length; at++) {
    const problem = findUnrepresentable(list[at], encoding, ancestors);
    if (problem === undefined) continue;
    problem.path = `[${at}]${problem.path}`;
    return problem;
  }
  return undefined;
}

function inProperties(value: object, encoding: Encoding, ancestors: object[]): UnrepresentableValue | undefined {
  for (const key in value) {
    const each = (value as Record<string, unknown>)[key];
    // The bound methods of a class instance are not data.
    if (each === undefined || (typeof each === 'function' && value.constructor !== Object)) continue;
    const problem = findUnrepresentable(each, encoding, ancestors);
    if (problem === undefined || !Object.hasOwn(value, key)) continue;
    problem.path = `.${key}${problem.path}`;
    return problem;
  }
  return undefined;
}
