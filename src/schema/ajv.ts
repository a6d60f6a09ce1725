import { createRequire } from 'node:module';
import type * as Ajv from 'ajv';
import type { Work } from '../base/index.ts';
import type { Patterns } from './patterns.ts';
import { SchemaError } from './schema-error.ts';
import type { Subschema } from './subschemas.ts';
import { type Check, violationOf } from './violation.ts';

/** Libraries are loaded with the first schema, because most nodes never need them. */
export const load: (name: string) => unknown = createRequire(import.meta.url);

/** The modules to load, ordered so that no single step loads all of them. */
const PARTS = [
  'ajv/dist/compile',
  'ajv/dist/core',
  'ajv/dist/vocabularies/applicator',
  'ajv',
  're2js',
  '@eslint-community/regexpp',
];

export function* loadingLibraries(): Work<void> {
  for (const part of PARTS) {
    load(part);
    yield;
  }
  assertionsValidator();
}

const OPTIONS = { meta: false, validateSchema: false, strict: false, validateFormats: false, ownProperties: true };

/**
 * A draft-07 compiler with two more keywords, `before` and `after`. Their value is a `Check`, which runs before or
 * after the standard keywords of its schema.
 */
export function compilerWith(patterns: Patterns): Ajv.Ajv {
  const { Ajv: Compiler, _: code } = load('ajv') as typeof Ajv;
  const regExp = Object.assign((source: string) => patterns.compile(source), { code: 'pattern' });
  // Ajv's optimizer takes four times as long as compiling, so it is off. Without `loopRequired`, Ajv ignores a required
  // property named "".
  const ajv = new Compiler({ ...OPTIONS, loopRequired: 1, code: { regExp, optimize: false } });
  // Ajv takes quadratic time in the number of external values that its code refers to, so all checks share one array.
  const checks: Check[] = [];
  const definition: Omit<Ajv.CodeKeywordDefinition, 'keyword'> = {
    error: { message: '', params: ({ params }) => code`{failure: ${params['failure']}}` },
    code: (context) => {
      const { gen, schema, data } = context;
      const check = code`${gen.scopeValue('keyword', { ref: checks })}[${checks.push(schema) - 1}]`;
      const failure = gen.const('failure', code`${check}(${data})`);
      context.setParams({ failure });
      context.fail(code`${failure} !== undefined`);
    },
  };
  ajv.addKeyword({ keyword: 'before', before: '$ref', ...definition });
  return ajv.addKeyword({ keyword: 'after', post: true, ...definition });
}

let validator: Ajv.ValidateFunction | undefined;

/** The meta-schema for assertions, which is the same in all dialects. Harmless duplicates in lists are allowed. */
function assertionsValidator(): Ajv.ValidateFunction {
  const type = { enum: ['array', 'boolean', 'integer', 'null', 'number', 'object', 'string'] };
  validator ??= new (load('ajv') as typeof Ajv).Ajv(OPTIONS).compile({
    properties: {
      type: { anyOf: [type, { type: 'array', items: type, minItems: 1, maxItems: type.enum.length }] },
      enum: { type: 'array' },
      multipleOf: { type: 'number', exclusiveMinimum: 0 },
      pattern: { type: 'string' },
      uniqueItems: { type: 'boolean' },
      required: { type: 'array', items: { type: 'string' } },
    },
    patternProperties: { imum$: { type: 'number' }, '^m(in|ax)[A-Z]': { type: 'integer', minimum: 0 } },
  });
  return validator;
}

/** Throws {@link SchemaError} if an assertion has an invalid value, such as a negative `minLength`. */
export function checkAssertions({ assertions, place }: Subschema): void {
  const validate = assertionsValidator();
  if (validate(assertions)) return;
  const { pointer, reason } = violationOf(validate.errors ?? []);
  throw new SchemaError(place + pointer, reason);
}
