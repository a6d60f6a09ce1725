/** Tests error messages, unsupported schemas and the limits on validation cost. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { JsonSchema, SchemaError, type Violation } from '../../src/schema/index.ts';
import { ROOT } from '../support/processes/command-process.ts';

const compiled = (schema: unknown): JsonSchema => new JsonSchema(JSON.stringify(schema));
const violation = (schema: unknown, value: unknown): Violation | undefined => compiled(schema).violation(value);

test('Ajv is loaded lazily, with the first schema', () => {
  // Use a child process, because other test files share this one and may have loaded Ajv.
  const program = `
    import('./src/schema/index.ts').then(({ JsonSchema }) => {
      const isLoaded = () => Object.keys(require.cache).some((file) => file.includes('/ajv/'));
      console.log(JSON.stringify([isLoaded(), new JsonSchema('{"type":"number"}').violation(1), isLoaded()]));
    })`;
  const output = execFileSync(process.execPath, ['-e', program], { cwd: ROOT, encoding: 'utf8' });
  assert.deepEqual(JSON.parse(output), [false, null, true]);
});

test('a violation reports the JSON pointer and the failed constraint', () => {
  const line = { type: 'object', properties: { id: { type: 'integer' } }, additionalProperties: false };
  const order = {
    type: 'object',
    required: ['id', 'toString'],
    properties: {
      total: { type: 'number', minimum: 0 },
      'a/b~c': { enum: ['x', 1] },
      lines: { items: { $ref: '#/$defs/line' }, uniqueItems: true },
      code: { pattern: '^[\\w-]+\\u0040\\p{Lu}$' },
      other: { pattern: '^b' },
      name: { anyOf: [{ type: 'string' }, { type: 'null' }] },
    },
    $defs: { line },
  };
  const told = (value: object): string => {
    const { pointer = '', reason = 'fine' } = violation(order, value) ?? {};
    return `${pointer} ${reason}`;
  };
  const good = { id: 1, toString: 1 };
  assert.equal(told({ ...good, total: 3, code: 'a-b@É', other: 'b', name: null }), ' fine');
  assert.equal(told([]), ' must be object');
  assert.equal(told({ id: 1 }), " must have required property 'toString'");
  assert.equal(told({ ...good, total: -1 }), '/total must be >= 0');
  assert.equal(told({ ...good, 'a/b~c': 2 }), '/a~1b~0c must be equal to one of the allowed values: ["x",1]');
  assert.equal(told({ ...good, code: 'a@b' }), '/code must match pattern "^[\\w-]+\\u0040\\p{Lu}$"');
  assert.equal(told({ ...good, other: 'a' }), '/other must match pattern "^b"');
  assert.equal(told({ ...good, name: 1 }), '/name must match a schema in anyOf: must be string, or must be null');
  assert.equal(
    told({ ...good, lines: [{ id: 1 }, { more: 1 }] }),
    '/lines/1 must NOT have additional properties: "more"',
  );
  assert.equal(told({ ...good, lines: [{ id: 1 }, { id: 2 }, { id: 1 }] }), '/lines must NOT have duplicate items');
});

test('rejects an invalid, unsupported or too expensive schema and reports the location', () => {
  const refusals: readonly (readonly [unknown, RegExp])[] = [
    [7, /^at "": a schema must be an object/],
    [{ properties: { a: { minLength: -1 } } }, /^at "\/properties\/a\/minLength": must be >= 0/],
    [{ nullable: true }, /^at "\/nullable": not a standard keyword/],
    [{ type: 'text' }, /^at "\/type": .*must be equal to one of the allowed values/],
    [{ $schema: 'http://json-schema.org/draft-04/schema#' }, /^at "\/\$schema": .*unsupported dialect/],
    [{ $schema: 'https://json-schema.org/draft/2020-12/schema', items: [true] }, /^at "\/items": .*"prefixItems"/],
    [{ $async: true }, /not a standard keyword/],
    [{ $ref: 'https://example.com/order.json' }, /^at "\/\$ref": .*copy the referenced schema into "\$defs"/],
    [{ $ref: '#/$defs/missing' }, /cannot be resolved/],
    [{ $dynamicRef: '#a' }, /dynamic references are not supported/],
    [{ $ref: 'a', allOf: [{ $id: 'a' }, { $id: 'a', type: 'null' }] }, /several different schemas/],
    [{ properties: { a: { not: { $ref: '#/properties/a' } } } }, /^at "\/properties\/a": it refers to itself/],
    [doubled(20), /more than 1000 subschemas to one value/],
    [{ prefixItems: Array.from({ length: 1000 }, () => true) }, /more than 1000 subschemas and constraints/],
    [{ pattern: '(?=a)(?<!b)' }, /both lookahead and lookbehind; use two patterns/],
    [{ patternProperties: { '(a)\\1': true } }, /has a backreference/],
    [{ pattern: '(' }, /not valid RE2 syntax/],
    [{ pattern: '((a{9}){99}){9}' }, /more than 3000 steps/],
    [{ pattern: 'a'.repeat(LIMITS.patternSteps + 1) }, /longer than 3000 characters/],
  ];
  for (const [schema, message] of refusals) {
    assert.throws(
      () => compiled(schema),
      (error) => error instanceof SchemaError && message.test(error.message),
      JSON.stringify(schema).slice(0, 80),
    );
  }
  assert.throws(() => new JsonSchema('{'), { message: /it is not valid JSON/ });
  assert.throws(() => new JsonSchema(' '.repeat(LIMITS.eventSchemaBytes + 1)), { message: /longer than/ });
});

/** Builds a schema in which each level references the level below twice. */
function doubled(levels: number): unknown {
  const $defs: Record<string, unknown> = { d0: { type: 'string' } };
  for (let level = 1; level <= levels; level++) {
    const below = { $ref: `#/$defs/d${level - 1}` };
    $defs[`d${level}`] = { allOf: [below, below] };
  }
  return { $defs, $ref: `#/$defs/d${levels}` };
}

/** Without the step and depth limits, each case would take far too long or overflow the stack. */
test('validation stops at the per-event step or depth limit', () => {
  const text = `${'ab'.repeat(100_000)}!`;
  const nested = (depth: number): unknown => (depth === 0 ? 1 : { a: nested(depth - 1) });
  const many = Array.from({ length: 80_000 }, (_, n) => n);
  const slow: readonly (readonly [unknown, unknown])[] = [
    [{ pattern: '(a|b)*a(a|b){50}c' }, text],
    [{ patternProperties: { '^(a|ab|b){50}$': false } }, { [text]: 1 }],
    [{ allOf: Array.from({ length: 200 }, () => ({ items: { minimum: 0 } })) }, many],
    [{ uniqueItems: true }, [many, many, many, many, many, many]],
    [true, nested(1000)],
    [{ properties: { a: { allOf: [{ $ref: '#' }, { $ref: '#' }] } } }, nested(100)],
    [{ anyOf: [{ properties: { a: { $ref: '#' } } }], unevaluatedProperties: false }, nested(100)],
  ];
  for (const [schema, value] of slow) {
    const found = violation(schema, value);
    assert.match(String(found?.reason), /more than \d+ (steps|levels)/, JSON.stringify(schema).slice(0, 80));
  }
});

test('deep and recursive schemas report the full path', () => {
  const levels = Array.from({ length: LIMITS.schemaDepth });
  const value = levels.reduce((inner) => [inner], 1);
  const written = levels.reduce((items) => ({ items }), { type: 'array' });
  for (const schema of [written, { type: 'array', items: { $ref: '#' } }])
    assert.deepEqual(violation(schema, value), { pointer: '/0'.repeat(levels.length), reason: 'must be array' });
});
