import { createRequire } from 'node:module';
import type * as Ajv from 'ajv/dist/2020.js';
import { LIMITS, messageOf, type Work } from '../base/index.js';
import { shorten } from '../event/index.js';
import { countValues, Effort, TooMuchEffort } from './effort.js';
import { Patterns } from './patterns.js';
import { SchemaError } from './schema-error.js';
import { DIALECT, sizeOf } from './schema-size.js';

/** Where a value is not what a schema asks for, and why. */
export interface Violation {
  /** A JSON pointer (RFC 6901); empty: the whole value. */
  readonly pointer: string;
  /** What follows the name of the place, such as "must be string". */
  readonly reason: string;
}

/**
 * A JSON Schema, 2020-12. Neither a schema nor a value can hold up the process: what would take more than so many steps
 * is refused. Ajv is loaded with the first one.
 */
export class JsonSchema {
  private readonly effort = new Effort();
  private readonly size: number;
  private readonly validate: Ajv.ValidateFunction;

  /** What the first schema needs, which takes a quarter of a second, and the others find there. */
  static *loading(): Work<void> {
    for (const part of PARTS) {
      load(part);
      yield;
    }
    for (const vocabulary of VOCABULARIES) {
      dialectOf().getSchema(DIALECT.replace(/schema$/, vocabulary));
      yield;
    }
  }

  /** Throws {@link SchemaError}, which says where it is wrong. */
  constructor(text: string) {
    if (text.length > LIMITS.eventSchemaBytes)
      throw new SchemaError('', `it is longer than ${LIMITS.eventSchemaBytes} characters`);
    const schema = parsed(text);
    this.size = sizeOf(schema);
    const wrong = wrongIn(schema);
    if (wrong !== undefined) throw new SchemaError(wrong.pointer, wrong.reason);
    try {
      this.validate = compilerWith(this.effort).compile(schema);
    } catch (error) {
      throw new SchemaError('', messageOf(error));
    }
  }

  /** Undefined where the value is what the schema asks for. */
  violation(value: unknown): Violation | undefined {
    this.effort.begin();
    try {
      this.effort.spend(this.size * countValues(value));
      return this.validate(value) ? undefined : violationOf(this.validate.errors ?? []);
    } catch (error) {
      if (error instanceof TooMuchEffort) return { pointer: '', reason: error.message };
      throw error;
    }
  }
}

function parsed(text: string): Ajv.AnySchema {
  let schema: unknown;
  try {
    schema = JSON.parse(text);
  } catch {
    throw new SchemaError('', 'it is not valid JSON');
  }
  if (typeof schema === 'boolean' || (typeof schema === 'object' && schema !== null && !Array.isArray(schema)))
    return schema;
  throw new SchemaError('', 'a schema must be an object, true or false');
}

/** In an order in which none brings all of the others along. */
const PARTS = [
  'ajv/dist/compile',
  'ajv/dist/core',
  'ajv/dist/vocabularies/applicator',
  'ajv/dist/vocabularies/draft2020',
  'ajv/dist/2020',
  're2js',
];
/** The parts of the schema of all schemas that take longest to compile. */
const VOCABULARIES = ['meta/core', 'meta/applicator', 'meta/validation'];

const load: (name: string) => unknown = createRequire(import.meta.url);

/** Holds a schema against that of all schemas. */
let dialect: Ajv.Ajv2020 | undefined;

function dialectOf(): Ajv.Ajv2020 {
  dialect ??= new (loadAjv().Ajv2020)({ strict: false, validateFormats: false });
  return dialect;
}

function wrongIn(schema: Ajv.AnySchema): Violation | undefined {
  const ajv = dialectOf();
  return ajv.validate(DIALECT, schema) ? undefined : violationOf(ajv.errors ?? []);
}

/** One for each schema: it keeps what it has compiled. */
function compilerWith(effort: Effort): Ajv.Ajv2020 {
  const patterns = new Patterns(effort);
  const regExp = Object.assign((source: string) => patterns.compile(source), { code: 'pattern' });
  const ajv = new (loadAjv().Ajv2020)({
    meta: false,
    validateSchema: false,
    // The standard ignores what it does not know.
    strict: false,
    validateFormats: false,
    ownProperties: true,
    // Optimizing takes four times as long as compiling.
    code: { regExp, optimize: false },
  });
  // Its own compares each item with each other one.
  ajv.removeKeyword('uniqueItems');
  return ajv.addKeyword({
    keyword: 'uniqueItems',
    type: 'array',
    schemaType: 'boolean',
    error: { message: 'must NOT have duplicate items' },
    validate: (isAskedFor: boolean, items: readonly unknown[]) => {
      if (!isAskedFor) return true;
      // To write a value takes some 20 times as long as to look at it.
      effort.spend(20 * countValues(items));
      return new Set(items.map(canonicalText)).size === items.length;
    },
  });
}

/** One text for equal values, whatever the order of their keys. */
function canonicalText(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) => {
    if (typeof each !== 'object' || each === null || Array.isArray(each)) return each;
    return Object.fromEntries(Object.entries(each).sort(([left], [right]) => (left < right ? -1 : 1)));
  });
}

function loadAjv(): typeof Ajv {
  return load('ajv/dist/2020') as typeof Ajv;
}

/** What Ajv's messages leave out. */
const DETAILS = ['additionalProperty', 'unevaluatedProperty', 'propertyName', 'allowedValue', 'allowedValues'];

/** The last error is the outermost; before it stand those at the same place that have led to it. */
function violationOf(errors: readonly Ajv.ErrorObject[]): Violation {
  const relevant = errors.filter(({ keyword }) => keyword !== 'if');
  const pointer = relevant.at(-1)?.instancePath ?? '';
  const reasons = relevant.filter(({ instancePath }) => instancePath === pointer).map(reasonOf);
  const outermost = reasons.pop() ?? 'is not allowed';
  return { pointer, reason: shorten([outermost, reasons.slice(0, 3).join(', or ')].filter(Boolean).join(': '), 512) };
}

function reasonOf({ message = 'is not allowed', params }: Ajv.ErrorObject): string {
  const detail = DETAILS.find((name) => params[name] !== undefined);
  return detail === undefined ? message : `${message}: ${shorten(JSON.stringify(params[detail]), 64)}`;
}
