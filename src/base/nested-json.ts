import { isError } from './errors.ts';
import { LIMITS } from './limits.ts';

/** Whether a JSON value is an object, and neither an array nor null. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Whether arrays and objects are nested more than `levels` deep. Recurses no deeper than that. */
export function isDeeperThan(levels: number, value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return levels === 0 || Object.values(value).some((each) => isDeeperThan(levels - 1, each));
}

/** Returns an error message if a new schema is nested too deeply. */
export function schemaNestingProblem(schema: unknown): string | undefined {
  if (!isDeeperThan(LIMITS.schemaNesting, schema)) return undefined;
  return `it is nested too deeply; the limit is ${LIMITS.schemaNesting} levels of objects and arrays`;
}

export function isStackOverflow(error: unknown): boolean {
  return isError(error) && error.name === 'RangeError' && error.message.includes('call stack');
}

/**
 * `JSON.stringify` for values that contain parsed JSON of any depth, such as a schema that an earlier release stored.
 * A value that is too deep for the call stack is written without indentation.
 */
export function stringifyJson(value: unknown, indent?: number): string {
  try {
    return JSON.stringify(value, undefined, indent);
  } catch (error) {
    if (!isStackOverflow(error)) throw error;
    return stringifyIteratively(value);
  }
}

function stringifyIteratively(root: unknown): string {
  let text = '';
  const pending: (string | { readonly value: unknown })[] = [{ value: root }];
  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    if (typeof next === 'string') {
      text += next;
      continue;
    }
    const { value } = next;
    if (typeof value !== 'object' || value === null || typeof Reflect.get(value, 'toJSON') === 'function') {
      text += JSON.stringify(value) ?? 'null';
      continue;
    }
    const isArray = Array.isArray(value);
    const members = Object.entries(value).filter(([, member]) => isArray || member !== undefined);
    text += isArray ? '[' : '{';
    pending.push(isArray ? ']' : '}');
    for (const [at, [key, member]] of [...members.entries()].reverse())
      pending.push({ value: member }, `${at === 0 ? '' : ','}${isArray ? '' : `${JSON.stringify(key)}:`}`);
  }
  return text;
}
