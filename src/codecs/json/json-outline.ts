import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { excerpt } from '../../event/index.ts';
import { repeatedKey, valueCount, valueStart } from './json-keys.ts';
import { isJsonText, valueEnd } from './json-value.ts';
import { jsonSyntaxProblem } from './syntax-problem.ts';

/**
 * A JSON text from a user, before it is parsed. Parsed arrays and objects take up to 30 times the memory of their text,
 * so event data is only scanned, and the number of all other values is limited.
 */
export class JsonOutline {
  /** The source text of the unparsed array or object, if there is one. It keeps all digits of its numbers. */
  readonly unparsed: string | undefined;
  private readonly json: string;
  /** The text without the content of the unparsed value. */
  private readonly rest: string;

  /** If the value of the top-level key `unparsedKey` is an array or an object, {@link parse} leaves it empty. */
  constructor(json: string, unparsedKey?: string) {
    const start = unparsedKey === undefined ? -1 : valueStart(json, unparsedKey);
    const end = json[start] === '[' || json[start] === '{' ? valueEnd(json, start) : -1;
    this.json = json;
    this.unparsed = end === -1 ? undefined : json.slice(start, end);
    // The padding keeps the positions in syntax errors right.
    this.rest = end === -1 ? json : json.slice(0, start + 1).padEnd(end - 1) + json.slice(end - 1);
  }

  /** The approximate number of values that {@link parse} creates. */
  get valueCount(): number {
    return valueCount(this.rest);
  }

  /** Throws INVALID_ARGUMENT for a syntax error or a duplicate key, or MESSAGE_TOO_LARGE. */
  parse(field: string, problemOf = jsonSyntaxProblem): unknown {
    const { json, rest } = this;
    if (rest.length <= LIMITS.jsonValues || this.valueCount <= LIMITS.jsonValues)
      return parseJson(rest, json, field, problemOf);
    if (!isJsonText(rest)) throw invalidArgument(`${field}: not JSON`);
    const limit = `${LIMITS.jsonValues} JSON values outside of event data`;
    throw new FlotillaError('MESSAGE_TOO_LARGE', `${field}: exceeds the limit of ${limit}`);
  }

  /** Like {@link parse}, for an object. */
  parseRecord(field: string): Map<string, unknown> {
    return recordOf(this.parse(field), field);
  }
}

/** Parses a JSON object of any size. Throws INVALID_ARGUMENT if it is malformed or has a duplicate key. */
export function parseRecord(json: string, field: string): Map<string, unknown> {
  return recordOf(parseJson(json, json, field, jsonSyntaxProblem), field);
}

function parseJson(part: string, whole: string, field: string, problemOf: typeof jsonSyntaxProblem): unknown {
  let value: unknown;
  try {
    value = JSON.parse(part);
  } catch (error) {
    throw invalidArgument(`${field}: not JSON: ${problemOf(whole, error)}`);
  }
  const repeated = repeatedKey(whole);
  if (repeated !== undefined) throw invalidArgument(`${field}: duplicate key ${excerpt(repeated)}`);
  return value;
}

function recordOf(value: unknown, field: string): Map<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw invalidArgument(`${field}: not a JSON object`);
  return new Map(Object.entries(value));
}
