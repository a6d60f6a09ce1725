import { LIMITS } from '../../base/index.ts';
import { decodePayload } from '../../codecs/index.ts';
import type { NewEvent } from '../../event/index.ts';
import { EVENT_KEYS, type EventInput } from '../produce/event-input.ts';

/** Counts what an import leaves out, by reason. */
export class Dropped {
  private readonly counts = new Map<string, number>();

  add(reason: string, count = 1): void {
    const { counts } = this;
    const key = counts.has(reason) || counts.size < LIMITS.importReportEntries ? reason : 'other reasons';
    if (count > 0) counts.set(key, (counts.get(key) ?? 0) + count);
  }

  toRecord(): Record<string, number> {
    return Object.fromEntries(this.counts);
  }
}

const KNOWN_KEYS: ReadonlySet<string> = new Set(EVENT_KEYS);

/** Adds a reason for each key of an event that the stream does not store. */
export function findIgnoredKeys(input: EventInput & { readonly id?: unknown }, reasons: string[]): void {
  if (input.id !== undefined) reasons.push('key id');
  for (const key in input)
    if (!KNOWN_KEYS.has(key) && Reflect.get(input, key) !== undefined) reasons.push(`key ${key}`);
}

/** Adds a reason for each key that a schema has stripped from an event's data. */
export function findStrippedKeys(given: EventInput, { data, contentType }: NewEvent, reasons: string[]): void {
  if (contentType === undefined || !isContainer(given.data)) return;
  const compare = (before: unknown, after: unknown, path: string): void => {
    if (!isContainer(before) || !isContainer(after)) return;
    for (const [key, value] of Object.entries(before)) {
      const inner = Array.isArray(before) ? `${path}[]` : `${path}.${key}`;
      if (Object.hasOwn(after, key)) compare(value, Reflect.get(after, key), inner);
      else if (value !== undefined) reasons.push(`key ${inner}`);
    }
  };
  compare(given.data, decodePayload(data, contentType), 'data');
}

/** Returns an integer that a 64-bit column can hold but a number cannot. A database driver has probably rounded it. */
export function roundedIntegerIn(value: unknown, seen = new Set<object>()): number | undefined {
  if (typeof value === 'number') return Math.abs(value) >= 2 ** 53 && Math.abs(value) <= 2 ** 64 ? value : undefined;
  // A key that the schema strips can be circular.
  if (!isContainer(value) || seen.has(value)) return undefined;
  seen.add(value);
  for (const inner of Object.values(value)) {
    const found = roundedIntegerIn(inner, seen);
    if (found !== undefined) return found;
  }
  return undefined;
}

function isContainer(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !ArrayBuffer.isView(value) && !('toJSON' in value);
}
