import { LIMITS } from '../base/index.js';
import { excerpt } from '../event/index.js';
import { SchemaError } from './schema-error.js';

export const DIALECT = 'https://json-schema.org/draft/2020-12/schema';

/**
 * How many values a schema consists of, with what it refers to written out at each place: so long it takes to compile,
 * and to hold a value against it. Throws {@link SchemaError} where that has no bound, or can't be told.
 */
export function sizeOf(root: unknown): number {
  const open = new Set<string>();
  let size = 0;

  function visit(schema: unknown, place: string): void {
    if (++size > LIMITS.schemaValues)
      throw new SchemaError('', `it has more than ${LIMITS.schemaValues} values with references expanded`);
    if (typeof schema !== 'object' || schema === null) return;
    for (const [key, value] of Object.entries(schema)) {
      const at = `${place}/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`;
      refuseUnbounded(key, value, at);
      visit(value, at);
      if (key === '$ref' && typeof value === 'string') follow(value, at);
    }
  }

  function follow(reference: string, at: string): void {
    if (open.has(reference))
      throw new SchemaError(at, 'recursive references are not supported; define each level explicitly');
    open.add(reference);
    visit(referred(root, reference, at), reference.slice(1));
    open.delete(reference);
  }

  visit(root, '');
  return size;
}

function refuseUnbounded(key: string, value: unknown, at: string): void {
  if (key === '$async' && value === true) throw new SchemaError(at, 'not a standard keyword');
  // Ajv takes it for the one of OpenAPI.
  if (key === 'nullable' && typeof value === 'boolean')
    throw new SchemaError(at, 'not a standard keyword; add "null" to the types instead');
  if (typeof value !== 'string') return;
  if (key === '$dynamicRef' || key === '$recursiveRef')
    throw new SchemaError(at, 'dynamic references are not supported: use "$ref"');
  if (key === '$id' && at !== '/$id') throw new SchemaError(at, '"$id" is allowed only at the schema root');
  if (key === '$schema' && value.replace(/#$/, '') !== DIALECT)
    throw new SchemaError(at, `${excerpt(value)} is an unsupported dialect; use ${DIALECT}`);
}

/** Nothing that could mean something else to Ajv: no anchor, no other document, no "%2F". */
const REFERENCE = /^#(\/[\w$.~-]+)*$/;

function referred(root: unknown, reference: string, at: string): unknown {
  if (!REFERENCE.test(reference))
    throw new SchemaError(at, `${excerpt(reference)} is not "#/$defs/NAME": copy the referenced schema into "$defs"`);
  let schema = root;
  for (const part of reference.split('/').slice(1)) {
    const name = part.replaceAll('~1', '/').replaceAll('~0', '~');
    if (typeof schema !== 'object' || schema === null || !Object.hasOwn(schema, name))
      throw new SchemaError(at, `${excerpt(reference)} cannot be resolved`);
    schema = (schema as Readonly<Record<string, unknown>>)[name];
  }
  return schema;
}
