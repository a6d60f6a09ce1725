/** Generated schemas give the same verdicts as the libraries that generated them. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Type } from '@sinclair/typebox';
import { Value } from '@sinclair/typebox/value';
import { toJsonSchema } from '@valibot/to-json-schema';
import * as v from 'valibot';
import { z } from 'zod';
import { JsonSchema } from '../../src/schema/index.js';
import { ROOT } from '../support/processes/command-process.js';

const SAMPLES: readonly unknown[] = [
  ...[null, true, 7, 19.99, 19.995, '', 'a b', 'shop.example', '-shop', 'ann@shop.example', '.ann@shop.example'],
  ...['10.0.0.1', '2001:db8::1', '2001:db8:::1', '2001:db8::/32', 'P1DT2H', 'P2W', 'P1W1D', 'PT', 'P', '🚢', 'YQ=='],
  ...['2026-01-31T12:00:00Z', '2026-02-30T12:00:00Z', '0198a7c2-5f0c-4a1b-8c3d-0123456789ab', '+4930123456'],
  ...[[], ['a', 1], ['a', 'b'], ['a', 1, 2], {}, { x: 1 }, { x: 1, y: 2 }, { x: 1, y: 2, z: 3 }, [{ x: 1 }, { x: 2 }]],
  ...[{ children: [{ children: [] }] }, { children: [{ children: [1] }] }],
];

function assertAgrees(generated: unknown, isValid: (value: unknown) => boolean): void {
  const text = JSON.stringify(generated);
  const schema = new JsonSchema(text);
  assert.ok(SAMPLES.some(isValid), text);
  for (const sample of SAMPLES)
    assert.equal(schema.violation(sample) === undefined, isValid(sample), `${JSON.stringify(sample)} against ${text}`);
}

test('Zod', () => {
  const tree: z.ZodType = z.strictObject({ children: z.array(z.lazy(() => tree)) });
  const point = z.strictObject({ x: z.int() }).meta({ id: 'Point' });
  const types = [
    ...[z.email(), z.uuid(), z.hostname(), z.ipv4(), z.ipv6(), z.cidrv6(), z.iso.datetime(), z.iso.duration()],
    ...[z.emoji(), z.base64(), z.e164(), z.number().multipleOf(0.01), z.record(z.string(), z.number()).nullable()],
    ...[tree, z.array(point)],
  ];
  for (const target of ['draft-7', 'draft-2020-12'] as const)
    for (const type of [...types, z.union(types), z.json()])
      assertAgrees(z.toJSONSchema(type, { target }), (value) => type.safeParse(value).success);
});

test('Valibot', () => {
  const tree: v.GenericSchema = v.object({ children: v.array(v.lazy(() => tree)) });
  const types: v.GenericSchema[] = [
    ...[tree, v.strictTuple([v.string(), v.number()]), v.tupleWithRest([v.string()], v.number())],
    ...[v.nullable(v.strictObject({ x: v.number(), y: v.optional(v.literal(2)) })), v.pipe(v.string(), v.emoji())],
  ];
  for (const target of ['draft-07', 'draft-2020-12'] as const)
    for (const type of types) assertAgrees(toJsonSchema(type, { target }), (value) => v.is(type, value));
});

test('TypeBox', () => {
  const point = Type.Object({ x: Type.Number() }, { $id: 'Point' });
  const tree = Type.Recursive((self) => Type.Object({ children: Type.Array(self) }));
  // None of these allows null, on which TypeBox's own check of an intersection throws.
  for (const type of [
    ...[Type.Tuple([Type.String(), Type.Number()]), Type.Tuple([]), Type.Tuple([point, point])],
    ...[tree, Type.Union([tree, Type.Array(tree)]), Type.Record(Type.String(), Type.Number())],
    Type.Intersect([point, Type.Object({ y: Type.Number() })], { unevaluatedProperties: false }),
    Type.Module({ point: Type.Object({ x: Type.Number() }), line: Type.Array(Type.Ref('point')) }).Import('line'),
  ])
    assertAgrees(type, (value) => value !== null && Value.Check(type, value));
});

test('Pydantic', () => {
  const schema = new JsonSchema(readFileSync(join(ROOT, 'test/schema/pydantic-order.json'), 'utf8'));
  for (const [key, valid, invalid] of [
    ['total', '-19.99', '-.'],
    ['tax', '123.45', '+'],
    ['weight', 0.3, 0.35],
    ['status', 'paid', 'lost'],
    ['payment', { kind: 'card', digits: '1234' }, { kind: 'card' }],
    ['position', [1, 'a'], [1, 2]],
    ['tags', ['a', 'b'], ['a', 'a']],
    ['counts', { items: [1] }, { items: ['a'] }],
  ] as const) {
    assert.equal(schema.violation({ parts: [{ [key]: valid }] }), undefined, key);
    assert.equal(schema.violation({ parts: [{ [key]: invalid }] })?.pointer, `/parts/0/${key}`);
  }
});
