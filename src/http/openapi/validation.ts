/** Validates requests with Ajv, and words its errors. */
import { createRequire } from 'node:module';
import type * as Ajv from 'ajv';
import { findWord, invalidArgument, isRecord } from '../../base/index.ts';
import { checkPatterns, excerpt } from '../../event/index.ts';
import type { Schema, TypeName, ValueOf } from './schema.ts';

/** The field name of a request body in error messages. Its keys are reported without this prefix. */
export const BODY = 'body';

/** Returns the value to keep, or throws INVALID_ARGUMENT. */
type Hook = (value: unknown, field: string) => unknown;

const NOUNS: Readonly<Record<TypeName, string>> = {
  string: 'a string',
  integer: 'a whole number',
  boolean: 'true or false',
  array: 'an array',
  object: 'an object',
  null: 'null',
};

let compiler: Ajv.Ajv | undefined;
const validators = new WeakMap<Schema, Ajv.ValidateFunction>();

/**
 * Validates a value, and converts it in place. Throws INVALID_ARGUMENT with the path of the invalid part under `field`.
 */
export function checkValue<S extends Schema>(schema: S, value: unknown, field: string): ValueOf<S> {
  const validate = validators.getOrInsertComputed(schema, () => {
    compiler ??= newCompiler();
    // A hook can replace only a value that has a parent.
    return compiler.compile({ properties: { value: forAjv(schema) } });
  });
  const parent = { value };
  const [error] = validate.call({ field }, parent) ? [] : (validate.errors ?? []);
  if (error === undefined) return parent.value as ValueOf<S>;
  // The errors refer to the request, which must not stay in memory.
  validate.errors = null;
  throw invalidArgument(messageOf(error, field));
}

/** Ajv is loaded with the first request that needs it, because many nodes get none. */
function newCompiler(): Ajv.Ajv {
  const { Ajv: Compiler } = createRequire(import.meta.url)('ajv') as typeof Ajv;
  const options = { meta: false, validateSchema: false, strict: false, ownProperties: true, code: { optimize: false } };
  return new Compiler({ ...options, passContext: true, verbose: true }).addKeyword({
    keyword: 'hook',
    post: true,
    modifying: true,
    validate(
      this: { field: string },
      hook: Hook,
      value: unknown,
      _?: unknown,
      place?: Parameters<Ajv.ValidateFunction>[1],
    ) {
      if (place) place.parentData[place.parentDataProperty] = hook(value, fieldOf(this.field, place.instancePath));
      return true;
    },
  });
}

function forAjv(schema: Schema): Ajv.SchemaObject {
  const { type, items, properties, required, additionalProperties: others, parse } = schema;
  if (parse !== undefined) return { hook: parse };
  const { minimum = Number.MIN_SAFE_INTEGER, maximum = Number.MAX_SAFE_INTEGER } = schema;
  const inner = Object.entries(properties ?? {}).map(([key, each]) => [key, forAjv(each)]);
  return {
    type,
    ...([type].flat().includes('integer') && { minimum, maximum }),
    ...(items && { items: forAjv(items) }),
    ...((properties ?? others) && { required, additionalProperties: others ? forAjv(others) : false }),
    properties: Object.fromEntries(inner),
    hook: (schema.enum ?? properties ?? others) && ((value: unknown, field: string) => finished(schema, value, field)),
  };
}

/** The checks that JSON Schema lacks. Unlike its `enum`, ours ignores case. */
function finished({ enum: words, properties, checkTogether }: Schema, value: unknown, field: string): unknown {
  if (words !== undefined) {
    const word = findWord(words, value);
    if (word !== undefined) return word;
    const shown = typeof value === 'object' && value !== null ? 'the value' : excerpt(String(value));
    throw invalidArgument(`${field}: ${shown} is not one of ${words.join(', ')}`);
  }
  if (!isRecord(value)) return value;
  checkTogether?.(value, field);
  if (properties !== undefined) checkPatterns(value);
  return value;
}

function messageOf({ keyword, instancePath, params, parentSchema = {}, data }: Ajv.ErrorObject, root: string): string {
  if (keyword === 'required') return `${fieldOf(root, `${instancePath}/${params['missingProperty']}`)}: is missing`;
  const field = fieldOf(root, instancePath);
  const { type, properties, minimum, maximum } = parentSchema;
  const keys = Object.keys(properties).join(', ');
  if (keyword === 'additionalProperties')
    return `${field}: ${excerpt(params['additionalProperty'])} is unknown; valid keys: ${keys}`;
  if (keyword !== 'type') return `${field}: ${data} is not a whole number from ${minimum} to ${maximum}`;
  const nouns = [type]
    .flat()
    .map((name: TypeName) => (name === 'object' && keys !== '' ? `${NOUNS[name]} (valid keys: ${keys})` : NOUNS[name]));
  return `${field}: must be ${nouns.join(' or ')}`;
}

/** Converts a JSON pointer, which starts with the key of the parent that `checkValue` adds. */
function fieldOf(root: string, pointer: string): string {
  return pointer
    .split('/')
    .slice(2)
    .map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'))
    .reduce((field, key) => (/^\d+$/.test(key) ? `${field}[${key}]` : field === BODY ? key : `${field}.${key}`), root);
}
