import { findWord, invalidArgument, parseBoolean } from '../../base/index.js';
import { checkPatterns, excerpt } from '../../event/index.js';

type TypeName = 'string' | 'integer' | 'boolean' | 'array' | 'object' | 'null';

/** The subset of JSON Schema that requests need. One object both validates requests and documents them in OpenAPI. */
export interface Schema {
  readonly type?: TypeName | readonly TypeName[];
  readonly description?: string;
  /** Prefills requests in the API reference. Without examples, only the required keys are filled in. */
  readonly examples?: readonly unknown[];
  /** For documentation only. {@link checkValue} ignores it. */
  readonly anyOf?: readonly Schema[];
  readonly enum?: readonly string[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  /** The schema of all other keys. If absent, other keys are rejected. */
  readonly additionalProperties?: Schema;
  /** Validates and converts a value in place of the other keywords, which then only document it. */
  readonly parse?: (value: unknown, field: string) => unknown;
  /** Checks how the keys of an object combine, after each has been validated. */
  readonly checkTogether?: (value: Readonly<Record<string, unknown>>, field: string) => void;
}

interface TypeOf {
  readonly string: string;
  readonly integer: number;
  readonly boolean: boolean;
  readonly null: null;
}

/** The TypeScript type of a value that has passed {@link checkValue}. */
export type ValueOf<S> = S extends { readonly enum: readonly (infer Each)[] }
  ? Each
  : S extends { readonly type: 'array'; readonly items: infer Item }
    ? readonly ValueOf<Item>[]
    : S extends { readonly type: 'object'; readonly properties: infer Properties }
      ? ValuesOf<Pick<Properties, RequiredOf<S> & keyof Properties>> &
          Partial<ValuesOf<Omit<Properties, RequiredOf<S>>>>
      : S extends { readonly type: 'object'; readonly additionalProperties: infer Each }
        ? Readonly<Record<string, ValueOf<Each>>>
        : S extends { readonly type: readonly (infer Name)[] }
          ? TypeOf[Name & keyof TypeOf] | ('object' extends Name ? ValueOf<AsObject<S>> : never)
          : S extends { readonly type: infer Name }
            ? TypeOf[Name & keyof TypeOf]
            : unknown;

type AsObject<S> = Omit<S, 'type'> & { readonly type: 'object' };

type ValuesOf<Schemas> = { readonly [Key in keyof Schemas]: ValueOf<Schemas[Key]> };

export type RequiredOf<S> = S extends { readonly required: readonly (infer Name extends string)[] } ? Name : never;

/** Validates a value against a schema. Throws INVALID_ARGUMENT with the path of the invalid part under `field`. */
export function checkValue<S extends Schema>(schema: S, value: unknown, field: string): ValueOf<S> {
  return check(schema, value, field) as ValueOf<S>;
}

/**
 * Returns the value with enum strings normalized to their declared case. Arrays and objects are updated in place. The
 * recursion depth is limited by the schema, however deeply the value is nested.
 */
function check(schema: Schema, value: unknown, field: string): unknown {
  if (schema.parse !== undefined) return schema.parse(value, field);
  const types = schema.type === undefined ? [] : [schema.type].flat();
  if (types.length > 0 && !types.some((type) => isOf(type, value)))
    throw invalidArgument(`${field}: must be ${types.map((type) => NOUNS[type]).join(' or ')}`);
  const word = findWord(schema.enum ?? [], value);
  if (schema.enum !== undefined && word === undefined) {
    const shown = typeof value === 'object' && value !== null ? 'the value' : excerpt(String(value));
    throw invalidArgument(`${field}: ${shown} is not one of ${schema.enum.join(', ')}`);
  }
  if (typeof value === 'number') checkRange(schema, value, field);
  else if (Array.isArray(value) && schema.items !== undefined)
    for (const [at, item] of value.entries()) value[at] = check(schema.items, item, `${field}[${at}]`);
  else if (isObject(value)) checkKeys(schema, value, field);
  return word ?? value;
}

function checkRange({ minimum = -Infinity, maximum = Infinity }: Schema, value: number, field: string): void {
  if (value < minimum || value > maximum)
    throw invalidArgument(`${field}: ${value} is not a whole number from ${minimum} to ${maximum}`);
}

function checkKeys(schema: Schema, value: Record<string, unknown>, field: string): void {
  const { properties, required = [], additionalProperties } = schema;
  if (properties === undefined && additionalProperties === undefined) return;
  const missing = required.find((key) => !Object.hasOwn(value, key));
  if (missing !== undefined) throw invalidArgument(`${fieldPath(field, missing)}: is missing`);
  for (const [key, item] of Object.entries(value)) {
    const known = properties !== undefined && Object.hasOwn(properties, key) ? properties[key] : additionalProperties;
    if (known === undefined)
      throw invalidArgument(
        `${field}: ${excerpt(key)} is unknown; valid keys: ${Object.keys(properties ?? {}).join(', ')}`,
      );
    value[key] = check(known, item, fieldPath(field, key));
  }
  schema.checkTogether?.(value, field);
  if (properties !== undefined) checkPatterns(value);
}

function fieldPath(field: string, key: string): string {
  return field === BODY ? key : `${field}.${key}`;
}

/** The field name of a request body in error messages. Its keys are reported without this prefix. */
export const BODY = 'body';

const NOUNS: Readonly<Record<TypeName, string>> = {
  string: 'a string',
  integer: 'a whole number',
  boolean: 'true or false',
  array: 'an array',
  object: 'an object',
  null: 'null',
};

function isOf(type: TypeName, value: unknown): boolean {
  switch (type) {
    case 'integer':
      return Number.isSafeInteger(value);
    case 'array':
      return Array.isArray(value);
    case 'object':
      return isObject(value);
    case 'null':
      return value === null;
    default:
      return typeof value === type;
  }
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Query parameter schemas. Each parameter is a string, an integer, a boolean, or an array if it can be repeated. */
export type Parameters = Readonly<Record<string, Schema>>;

export type QueryOf<P> = Partial<ValuesOf<P>>;

/** Throws INVALID_ARGUMENT, naming the parameter, if one is unknown or invalid. */
export function parseQuery<P extends Parameters>(parameters: P, query: URLSearchParams): QueryOf<P> {
  const values: Record<string, unknown> = {};
  for (const name of new Set(query.keys())) {
    const schema = Object.hasOwn(parameters, name) ? parameters[name] : undefined;
    if (schema === undefined) {
      const names = Object.keys(parameters).join(', ') || 'none';
      throw invalidArgument(`${excerpt(name)}: unknown parameter; valid parameters: ${names}`);
    }
    const texts = query.getAll(name);
    if (schema.type !== 'array' && texts.length > 1) throw invalidArgument(`${name}: appears ${texts.length} times`);
    const value = schema.type === 'array' ? texts : converted(schema, texts[0] ?? '');
    values[name] = check(schema, value, name);
  }
  checkPatterns(values);
  return values as QueryOf<P>;
}

/** A value that cannot be converted stays a string, which {@link check} then rejects. */
function converted({ type }: Schema, text: string): unknown {
  if (type === 'integer' && /^-?\d{1,16}$/.test(text)) return Number(text);
  if (type === 'boolean') return parseBoolean(text) ?? text;
  return text;
}
