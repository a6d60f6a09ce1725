import { excerpt } from '../event/index.ts';
import { SchemaError } from './schema-error.ts';

/** A schema without `$schema` is read as 2020-12, except that it may write tuples as earlier drafts do. */
export type Dialect = 'draft-07' | '2019-09' | '2020-12' | 'undeclared';

export type SchemaObject = Readonly<Record<string, unknown>>;

const DIALECT = /^https?:\/\/json-schema\.org\/(?:(draft-07)|draft\/(2019-09|2020-12))\/schema#?$/;

/** Throws {@link SchemaError} if the schema declares an unsupported dialect. */
export function dialectOf({ $schema: uri }: SchemaObject, inherited: Dialect, place: string): Dialect {
  if (typeof uri !== 'string') return inherited;
  const [, numbered, dated] = DIALECT.exec(uri) ?? [];
  const dialect = numbered ?? dated;
  if (dialect !== undefined) return dialect as Dialect;
  const advice = 'use draft-07, 2019-09 or 2020-12';
  throw new SchemaError(`${place}/$schema`, `${excerpt(uri)} is an unsupported dialect; ${advice}`);
}

/** Keywords whose value is one subschema, a list of them, or subschemas by name. */
export const SINGLE: ReadonlySet<string> = new Set([
  ...['not', 'if', 'then', 'else', 'items', 'additionalItems', 'contains', 'unevaluatedItems'],
  ...['additionalProperties', 'propertyNames', 'unevaluatedProperties'],
]);
export const LISTED: ReadonlySet<string> = new Set(['allOf', 'anyOf', 'oneOf', 'prefixItems']);
export const NAMED: ReadonlySet<string> = new Set(['properties', 'patternProperties', 'dependencies']);

/** Keywords that test a value without subschemas. */
export const ASSERTIONS: ReadonlySet<string> = new Set([
  ...['type', 'const', 'enum', 'multipleOf', 'minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum'],
  ...['minLength', 'maxLength', 'pattern', 'minItems', 'maxItems', 'uniqueItems', 'minContains', 'maxContains'],
  ...['minProperties', 'maxProperties', 'required'],
]);

const SINCE_2019 = /^(?:unevaluated|dependent|m..Contains)/;

/**
 * Returns the equivalent 2020-12 keyword, or undefined if the dialect ignores this keyword. As an exception,
 * `dependentRequired` and `dependentSchemas` both map to `dependencies`.
 */
export function meaningOf(keyword: string, schema: SchemaObject, dialect: Dialect): string | undefined {
  if (dialect === 'draft-07' && (SINCE_2019.test(keyword) || ('$ref' in schema && keyword !== '$ref')))
    return undefined;
  const isEarlier = dialect === 'draft-07' || dialect === '2019-09';
  const hasOldTuple =
    Array.isArray(schema['items']) && (isEarlier || (dialect === 'undeclared' && !('prefixItems' in schema)));
  switch (keyword) {
    case 'items':
      return hasOldTuple ? 'prefixItems' : keyword;
    case 'additionalItems':
      return hasOldTuple ? 'items' : undefined;
    case 'prefixItems':
      return isEarlier ? undefined : keyword;
    case 'then':
    case 'else':
      return 'if' in schema ? keyword : undefined;
    case 'dependentRequired':
    case 'dependentSchemas':
      return 'dependencies';
    default:
      return keyword;
  }
}

/** Appends a key to a JSON pointer (RFC 6901). */
export function below(pointer: string, key: string): string {
  return `${pointer}/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`;
}
