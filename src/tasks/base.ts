/**
 * A large record is not stored again for each wait. Its content goes once into a **base**, which later records name:
 *
 *     1 base     the first part of the content as JSON text: the input, progress, steps and signals
 *     2 base     the second part
 *     3 wait     the other fields of the record, and the key of the base
 *     4 signal
 *     5 began    the other fields, and the same key
 *     6 step
 *     7 wait     the other fields, and the same key
 *
 * The view is the record of event 7, with the content of the base, step 6 and signal 4. A base counts only once a
 * record names it. Retention keeps it, and so everything after it, for as long as it keeps an event with its tag.
 */
import { type RunName, runNamespace, TAGS } from './layout.ts';
import { hasEnded, type RunRecord } from './record.ts';
import type { NewRunEvent, RunEvent } from './run-events.ts';

export interface Base {
  readonly key: string;
  readonly parts: number;
  /** The content has absorbed every message up to this event id, and none lies between it and the first part. */
  readonly readThrough: string;
}

export type Content = Pick<RunRecord, 'input' | 'accepted' | 'progress' | 'steps' | 'signals'>;

/** It lacks `steps`, so a worker of 0.9.0 throws on it. */
export interface ShortRecord extends Omit<RunRecord, keyof Content> {
  readonly base: Base;
  /** Shows whether a `step` event is missing. */
  readonly endedSteps: number;
}

export const NO_CONTENT: Content = {
  input: undefined,
  accepted: undefined,
  progress: undefined,
  steps: [],
  signals: [],
};

/** Every wait stores its record twice, with its due copy. So it is whole only up to this size. */
export const WHOLE_WAIT_BYTES = 16 * 1024;
/** A character has at most three bytes in UTF-8, so that a part fits into an event, and two into a batch. */
const PART_LENGTH = 256 * 1024;
const PARTS_PER_BATCH = 2;

export function contentOf({ input, accepted, progress, steps, signals }: RunRecord): Content {
  return { input, accepted, progress, steps, signals };
}

export function shortRecordOf(record: RunRecord, base: Base): ShortRecord {
  const { input: _input, accepted: _accepted, progress: _progress, steps, signals: _signals, ...fields } = record;
  return { ...fields, base, endedSteps: steps.filter(hasEnded).length };
}

export function baseTag({ key }: Base): string {
  return TAGS.base + key;
}

/** Returns a base for the content of a record, and the batches that store it. */
export function newBase(run: RunName, record: RunRecord, readThrough: string): [Base, NewRunEvent[][]] {
  const text = JSON.stringify(contentOf(record));
  const parts: string[] = [];
  for (let start = 0; start < text.length;) {
    const part = text.slice(start, start + PART_LENGTH).replace(/[\ud800-\udbff]$/, '');
    // The number also keeps a reader from taking the first character for a byte order mark.
    parts.push(`${parts.length} ${part}`);
    start += part.length;
  }
  const base = { key: `${readThrough}.${Math.random().toString(36).slice(2)}`, parts: parts.length, readThrough };
  const batches: NewRunEvent[][] = [];
  for (const [at, data] of parts.entries()) {
    // Retention finds the bases by the bare tag.
    const tags = at === 0 ? [...record.tags, baseTag(base), TAGS.base] : [...record.tags, baseTag(base)];
    if (at % PARTS_PER_BATCH === 0) batches.push([]);
    batches.at(-1)?.push({ namespace: runNamespace(run), type: 'base', data, contentType: 'text/plain', tags });
  }
  return [base, batches];
}

/** Returns undefined if a part is missing. */
export function readBase(
  base: Base,
  events: readonly RunEvent[],
): [Content, first: RunEvent, length: number] | undefined {
  const parts = events.filter(({ type, tags }) => type === 'base' && tags.includes(baseTag(base)));
  const [first] = parts;
  if (first === undefined || parts.length !== base.parts) return undefined;
  const text = parts.map((part, at) => part.text().slice(`${at} `.length)).join('');
  return [JSON.parse(text), first, text.length];
}
