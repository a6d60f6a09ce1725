/**
 * Tests the parts of validation that Ajv does not provide. schema-suite.ts runs the complete public test suite.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { JsonSchema } from '../../src/schema/index.ts';
import { fc } from '../support/fast-check.ts';

const DRAFT_7 = '"$schema":"http://json-schema.org/draft-07/schema#"';
const DRAFT_2019 = '"$schema":"https://json-schema.org/draft/2019-09/schema"';
const NUMBER = '{"type":"number"}';
const CLOSED = '"unevaluatedProperties":false';

/** A schema, a valid value and an invalid value. */
const CASES: readonly (readonly [string, string, string])[] = [
  ['{"multipleOf":0.01}', '19.99', '19.995'],
  ['{"multipleOf":1e-8}', '1e300', '1e-9'],
  ['{"multipleOf":20}', '1e23', '1e999'],
  [`{${DRAFT_7},"items":[${NUMBER}],"additionalItems":false}`, '[1]', '[1,2]'],
  [`{${DRAFT_7},"$ref":"#n","minimum":5,"definitions":{"a":{"$id":"#n","type":"number"}}}`, '1', '"a"'],
  [`{${DRAFT_7},"dependencies":{"a":["b"]},${CLOSED}}`, '{"a":1,"b":1}', '{"a":1}'],
  [`{${DRAFT_2019},"items":[true],"contains":${NUMBER},"unevaluatedItems":false}`, '[1]', '[1,2]'],
  ['{"$ref":"#n","minimum":5,"$defs":{"a":{"$anchor":"n","type":"number"}}}', '5', '1'],
  [`{"$ref":"#/$defs/Page%5Ba~1é%5D","$defs":{"Page[a/é]":${NUMBER}}}`, '1', '"a"'],
  ['{"contains":{"type":"string"},"unevaluatedItems":false}', '["x","y"]', '["x",1]'],
  [`{"prefixItems":[${NUMBER}],"contains":true,"maxContains":2}`, '[1]', '[]'],
  [`{"if":{"properties":{"a":{"type":"string"}}},${CLOSED}}`, '{"a":"x"}', '{"a":1}'],
  [`{"anyOf":[true,{"patternProperties":{"^a":${NUMBER}}}],${CLOSED}}`, '{"ab":1}', '{"ab":"x"}'],
  [`{"dependentSchemas":{"a":{"properties":{"a":true,"b":true}}},${CLOSED}}`, '{"a":1,"b":1}', '{"b":1}'],
  [`{"properties":{"__proto__":${NUMBER}},"additionalProperties":false}`, '{"__proto__":1}', '{"__proto__":"a"}'],
  ['{"required":[""]}', '{"":1}', '{}'],
  ['{"const":{"valueOf":1,"$ref":"x"}}', '{"$ref":"x","valueOf":1.0}', '{"valueOf":2,"$ref":"x"}'],
  ['{"properties":{"nullable":false}}', '{}', '{"nullable":1}'],
  ['{"pattern":"^\\\\p{Script=Greek}\\\\p{Letter}$"}', '"αé"', '"aé"'],
  ['{"pattern":"(?i)\\\\A[[:alpha:]]b\\\\z"}', '"AB"', '"1b"'],
];

for (const [text, valid, invalid] of CASES)
  test(`${text} accepts ${valid} and rejects ${invalid}`, () => {
    const schema = new JsonSchema(text);
    assert.equal(schema.violation(JSON.parse(valid)), undefined);
    assert.notEqual(schema.violation(JSON.parse(invalid)), undefined);
  });

test('multipleOf agrees with integer arithmetic at every decimal scale', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 25 }),
      fc.integer(),
      fc.integer({ min: -12, max: 5 }),
      (unit, from, scale) => {
        const schema = new JsonSchema(`{"multipleOf":${unit}e${scale}}`);
        for (let count = from; count < from + 25; count++)
          assert.equal(schema.violation(Number(`${count}e${scale}`)) === undefined, count % unit === 0, String(count));
      },
    ),
  );
});

for (const direction of ['', '<'])
  test(`patterns with (?${direction}= and (?${direction}! agree with RegExp`, async () => {
    const atom = fc.constantFrom(...'ab.🚢', '\\s', '\\S', '\\w', '[^a\\s]', '[\\Sa]', '[^]', '\\ud83d\\udea2');
    const repeat = fc.constantFrom('', '', '?', '*', '+?', '{2}', '{0,2}');
    const sequence = (depth: number): fc.Arbitrary<string> => {
      const parts = [fc.tuple(atom, repeat), fc.tuple(fc.constantFrom('^', '$', '\\b', '|', 'a', 'b'))];
      const inner = depth === 0 ? atom : sequence(depth - 1);
      const opening = fc.constantFrom(`(?${direction}=`, `(?${direction}!`);
      const groups = [
        fc.tuple(opening, inner, fc.constant(')')),
        fc.tuple(fc.constant('('), inner, fc.constant(')'), repeat),
      ];
      return fc.array(fc.oneof(...parts, ...groups), { maxLength: 4 }).map((each) => each.flat().join(''));
    };
    const texts = fc.array(fc.string({ unit: fc.constantFrom(...'aab \r\n\u00a0🚢'), maxLength: 5 }), {
      minLength: 20,
    });
    await fc.assert(
      fc.property(sequence(2), texts, (pattern, samples) => {
        const schema = new JsonSchema(JSON.stringify({ pattern }));
        // Without the prefix, V8 also tries to match in the middle of a surrogate pair.
        const expression = new RegExp(`^[^]*?(?:${pattern})`, 'u');
        for (const text of samples) assert.equal(schema.violation(text) === undefined, expression.test(text), text);
      }),
    );
  });

test('a stored schema loads even if it would now be rejected', () => {
  const text = '{"$ref":"#/components/a","components":{"a":{"type":"string","minLength":-1}}}';
  assert.throws(() => new JsonSchema(text), /must be >= 0/);
  assert.equal(new JsonSchema(text, 'stored').violation(1)?.reason, 'must be string');
});
