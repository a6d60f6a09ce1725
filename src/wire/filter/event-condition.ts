import { invalidArgument, type Work } from '../../base/index.js';
import { type Event, excerpt, formatEventId, parseEventId } from '../../event/index.js';
import { type JsonScalar, jsonValueAt } from '../json/json-value.js';
import { matchesLike, parseLike } from './like.js';

/** Whether an event is wanted, beyond its namespace. */
export type EventCondition = (event: Event) => Work<boolean>;

/** What an operator of signs asks of a value that stands to its operand so: below 0, 0 or above it. */
const ORDERS: ReadonlyMap<string, (order: number) => boolean> = new Map([
  ['=', (order) => order === 0],
  ['!=', (order) => order !== 0],
  ['<', (order) => order < 0],
  ['<=', (order) => order <= 0],
  ['>', (order) => order > 0],
  ['>=', (order) => order >= 0],
]);

/** A field that is at hand; undefined where an event lacks it. */
type FieldValue = (event: Event) => JsonScalar | undefined;

const FIELDS: ReadonlyMap<string, FieldValue> = new Map<string, FieldValue>([
  ['type', ({ type }) => type],
  ['contentType', ({ contentType }) => contentType],
  ['timestamp', ({ timestampMs }) => timestampMs],
  ['parentId', ({ parentId }) => (parentId === undefined ? undefined : formatEventId(parentId))],
]);

const TERM = /^\s*([^\s=!<>]+)\s*([!<>]=|[=<>]|\si?like\s)(.*)$/isu;

/**
 * Compiles `FIELD OP VALUE`, such as `metadata.source = web` or `data.total >= 100`. Numbers are compared with numbers,
 * texts with texts; quotes around a value take white space in. An event that lacks the field is not selected, whatever
 * the operator. Throws INVALID_ARGUMENT, which names `field`.
 */
export function compileCondition(term: string, field: string): EventCondition {
  const [, name = '', sign = '', rest = ''] = TERM.exec(term) ?? [];
  if (sign === '') {
    throw invalidArgument(
      `${field}: ${excerpt(term)} is not FIELD OP VALUE, such as "data.total >= 100", ` +
        `where OP is one of ${[...ORDERS.keys()].join(' ')} like ilike`,
    );
  }
  const read = fieldOf(name, field);
  const holds = testOf(sign.trim().toLowerCase(), operandOf(name, rest.trim(), field));
  return function* condition(event) {
    const value = Array.isArray(read) ? yield* valueInData(event, read) : read(event);
    return value !== undefined && (yield* holds(value));
  };
}

/** A field that is at hand, or a path into an event's data. */
function fieldOf(name: string, field: string): FieldValue | string[] {
  const [, kind = '', rest = ''] = /^(metadata|data)\.(.+)$/su.exec(name) ?? [];
  if (kind === 'data') return rest.split('.');
  const read = kind === 'metadata' ? ({ metadata }: Event) => metadata?.get(rest) : FIELDS.get(name);
  if (read !== undefined) return read;
  throw invalidArgument(
    `${field}: the field ${excerpt(name)} is unknown: use ${[...FIELDS.keys()].join(', ')}, metadata.KEY or data.PATH`,
  );
}

const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Undefined where the data is no JSON, too. */
function* valueInData({ data }: Event, path: readonly string[]): Work<JsonScalar | undefined> {
  let text: string;
  try {
    text = utf8.decode(data);
  } catch {
    // What is not UTF-8 is not JSON.
    return undefined;
  }
  return yield* jsonValueAt(text, path);
}

/** What a value is compared with: as a text, and where it is a number, as that. */
interface Operand {
  readonly text: string;
  readonly number: number;
}

const ISO_TIME = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d{1,9})?)?(Z|[+-]\d\d:\d\d))?$/i;

function operandOf(name: string, value: string, field: string): Operand {
  const quoted = /^"(.*)"$/su.exec(value)?.[1];
  const text = quoted ?? value;
  if (name === 'parentId') return { text: formatEventId(parseEventId(text, field)), number: Number.NaN };
  if (name !== 'timestamp') return { text, number: quoted === undefined && text !== '' ? Number(text) : Number.NaN };
  const timeMs = ISO_TIME.test(text) ? Date.parse(text) : Number.NaN;
  if (!Number.isNaN(timeMs)) return { text, number: timeMs };
  throw invalidArgument(`${field}: ${excerpt(text)} is not a valid time; use a form such as 2026-03-01T12:00:00Z`);
}

/** `sign` is an operator, in lower case. */
function testOf(sign: string, operand: Operand): (value: JsonScalar) => Work<boolean> {
  const isWanted = ORDERS.get(sign);
  const fold = sign === 'ilike' ? (text: string) => text.toLowerCase() : (text: string) => text;
  const pattern = isWanted === undefined ? parseLike(fold(operand.text)) : [];
  return function* test(value) {
    if (isWanted !== undefined) return isWanted(compare(value, operand));
    return typeof value === 'string' && (yield* matchesLike(fold(value), pattern));
  };
}

/** NaN where value and operand are of different kinds. */
function compare(value: JsonScalar, { text, number }: Operand): number {
  if (typeof value === 'number') return value - number;
  if (typeof value === 'string') return value === text ? 0 : value < text ? -1 : 1;
  return String(value) === text ? 0 : Number.NaN;
}
