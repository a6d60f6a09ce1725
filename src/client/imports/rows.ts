/** Validates the rows of a source, and encodes their cursors and events. */
import { FlotillaError, invalidArgument, LIMITS, present, rejectedEventOf } from '../../base/index.ts';
import { occurredAtFrom } from '../../codecs/index.ts';
import { checkProjectionName, givenOccurrenceOf, type NewEvent, shorten } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { checkText } from '../options/arguments.ts';
import type { Metadata } from '../options/metadata.ts';
import { isJsonValue } from '../options/plain-values.ts';
import { withDefaults } from '../produce/default-metadata.ts';
import { checkCallSize, type EventInput, toNewEvents } from '../produce/event-input.ts';
import { findIgnoredKeys, findStrippedKeys, roundedIntegerIn } from './dropped.ts';
import type { ImportRow, ImportSource } from './import-types.ts';

/** The client through which an import runs. */
export interface ImportTarget<Input> {
  readonly context: ClientContext;
  readonly form: { encode(inputs: readonly Input[], defaults?: Metadata): readonly EventInput[] };
  readonly defaults?: Metadata | undefined;
}

export interface Row extends Pick<ImportRow, 'label' | 'onStored'> {
  /** JSON text. */
  readonly cursor: string;
  /** Set if the row is sent although more with its cursor may follow. See import_service.proto. */
  readonly previousCursor?: string;
  /** Whether the source gave all events of the cursor at once. */
  readonly isWhole: boolean;
  readonly events: readonly NewEvent[];
  /** The approximate encoded size. */
  readonly bytes: number;
  readonly dropped: readonly string[];
}

const ROW_KEYS: ReadonlySet<string> = new Set(['cursor', 'event', 'events', 'skip', 'label', 'onStored', 'waits']);
/** Rows without events also take memory until they are stored. */
const EMPTY_ROW_BYTES = 32;
const QUOTED_CURSOR_LENGTH = 200;

export function checkImportName(name: string): void {
  checkText(name, 'name');
  checkProjectionName(name, 'name');
}

export function checkSource(source: unknown): void {
  if (typeof source !== 'function')
    throw invalidArgument('source: must be a function that takes the stored cursor and yields the rows after it');
}

export async function openSource<Cursor, Input>(
  source: ImportSource<Cursor, Input>,
  cursor: Cursor | undefined,
): Promise<ReturnType<ImportSource<Cursor, Input>>> {
  const rows = await source(cursor);
  if (typeof rows === 'object' && rows !== null && (Symbol.asyncIterator in rows || Symbol.iterator in rows))
    return rows;
  throw invalidArgument('source: must return an iterable of rows; write it as an async generator function');
}

/** Returns JSON text. Rejects a value that the next run would not get back unchanged. */
export function cursorOf(row: ImportRow<unknown, unknown>): string {
  const cursor = row?.cursor;
  if (cursor === undefined || cursor === null)
    throw invalidArgument('source: a row has no cursor; yield { cursor, event }');
  if (typeof cursor !== 'string' && !isJsonValue(cursor))
    throw invalidArgument('source: a cursor must be a JSON value; pass a bigint or a Date as a string');
  const text = JSON.stringify(cursor);
  if (text.length * 3 > LIMITS.importCursorBytes && Buffer.byteLength(text) > LIMITS.importCursorBytes)
    throw invalidArgument(`source: a cursor exceeds the limit of ${LIMITS.importCursorBytes} bytes`);
  return text;
}

/** A verification is not strict, because it must also read the rows that earlier releases have imported. */
export function encodeRow<Input>(
  { form, defaults }: ImportTarget<Input>,
  given: ImportRow<unknown, Input>,
  cursor: string,
  { isStrict }: { readonly isStrict: boolean },
): Row {
  const { label, onStored, skip } = given;
  const dropped = skip === undefined ? [] : [skip];
  try {
    const inputs = inputsOf(given);
    const encoded = form.encode(inputs, defaults);
    const events = withDefaults(toNewEvents(encoded), defaults);
    for (let at = 0; at < events.length; at++) {
      const input = inputs[at] as EventInput & { readonly timestamp?: unknown };
      const event = present(events[at], 'each input has an event');
      if (input.timestamp !== undefined && input.timestamp !== null && givenOccurrenceOf(event) === undefined)
        Object.assign(event, { occurredAt: occurredAtFrom(input.timestamp, `events[${at}].timestamp`) });
      // Labelled rows come from the CLI, which checks times itself and passes data as bytes.
      if (isStrict && label === undefined) requireIntact(input, event);
      findIgnoredKeys(input, dropped);
      if (encoded[at] !== input && encoded[at]?.data !== input.data) findStrippedKeys(input, event, dropped);
    }
    const bytes = events.length === 0 ? EMPTY_ROW_BYTES : checkCallSize(events);
    return { cursor, isWhole: given.events !== undefined, events, bytes, dropped, label, onStored };
  } catch (error) {
    throw error instanceof FlotillaError ? rowError(error, { cursor, label }) : error;
  }
}

/** A serialized draft has a `timestamp` of null, which only marks its version. */
function hasTimeKey(input: object): boolean {
  return 'occurredAt' in input || ('timestamp' in input && input.timestamp !== null);
}

/** Rejects values that the source has probably lost: a NULL or misspelled time column, and a rounded 64-bit id. */
function requireIntact(input: EventInput, event: NewEvent): void {
  if (hasTimeKey(input) && givenOccurrenceOf(event) === undefined)
    throw invalidArgument(
      'has an empty time; check the name of the column, or omit the key to give the event the time of the import',
    );
  const rounded = roundedIntegerIn(input.data);
  if (rounded !== undefined)
    throw invalidArgument(
      `has the number ${rounded}, which is too large to be exact, so the source may have rounded it; ` +
        'import large integers as strings, or pass the data as JSON text',
    );
}

function inputsOf<Input>(row: ImportRow<unknown, Input>): readonly Input[] {
  const { event, events, skip } = row;
  for (const key in row)
    if (!ROW_KEYS.has(key))
      throw invalidArgument(`the key "${key}" is not supported; a row has cursor, and event, events or skip`);
  if (Number(event !== undefined) + Number(events !== undefined) + Number(skip !== undefined) !== 1)
    throw invalidArgument("exactly one of event, events and skip is required; to leave it out, set skip: 'the reason'");
  if (skip === undefined) return events ?? [event as Input];
  if (typeof skip !== 'string' || skip === '') throw invalidArgument('skip: must be a string that gives the reason');
  return [];
}

export function rowName(cursor: string): string {
  return `the row with cursor ${shorten(cursor, QUOTED_CURSOR_LENGTH)}`;
}

/** Names the row in an error about its events. */
export function rowError(cause: FlotillaError, { cursor, label }: Pick<Row, 'cursor' | 'label'>): FlotillaError {
  const { code, reason, message } = cause;
  if (label === undefined) return new FlotillaError(code, `${rowName(cursor)}: ${message}`, { cause, reason });
  const rejected = rejectedEventOf(cause);
  return rejected ? new FlotillaError(code, label(rejected.position) + rejected.problem, { cause, reason }) : cause;
}
