import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, FlotillaError, finish } from '../../src/base/index.ts';
import { parseTerm } from '../../src/codecs/filter/where-term.ts';
import { compileFilter, compileStoredFilter, portableTerm } from '../../src/codecs/index.ts';
import { storedFilter } from '../../src/service/auth/stored-filter.ts';
import { fc } from '../support/fast-check.ts';

function holds(term: string, json: string, compile = compileFilter): boolean {
  const { condition } = compile({ where: [term] });
  const id = { counter: counter(1), actor: actorId(1) };
  const unset = { type: undefined, contentType: undefined, metadata: undefined, parentId: undefined };
  assert.ok(condition);
  return finish(
    condition({ ...unset, id, namespace: '/a', timestampMs: Date.UTC(2026, 2, 1), data: Buffer.from(`{"x":${json}}`) }),
  );
}

test('supports terms in SQL and JavaScript syntax', () => {
  const cases = [
    ['data.x == 42', '42', '7'],
    ['data.x!==42', '7', '42'],
    ['data.x <> 42', '7', '42'],
    ["data.x = 'paid'", '"paid"', '"open"'],
    ["data.x != 'paid'", '"open"', '"paid"'],
    ['data.x[1] = True', '[false,true]', '[true,false]'],
    ['data.x = 0x10', '"0x10"', '16'],
    ['data.x = 1.10', '"1.10"', '"1.1"'],
    ['data.x > 9', '"10"', '"8"'],
    ["data.x = O'Brien and sons", '"O\'Brien and sons"', '"O"'],
    ['data.x = YQ==', '"YQ=="', '"YQ"'],
  ] as const;
  for (const [term, yes, no] of cases) assert.deepEqual([holds(term, yes), holds(term, no)], [true, false], term);
  assert.ok(holds("timestamp = '2026-03-01 01:00 +0100'", '1'));
});

test('rejects an ambiguous term', () => {
  const ends = ['=> 1', '=~ a', '> = 1', '=', '= "a', '= a"', '= “a”', '> 1,000', '> $5', '= [1]', 'like a*'];
  const combined = ['> 1 and data.y < 2', '= "a" AND type = "b"', '= a or b', '= 1&&2', '= a,type=b', "= 'a','b'"];
  for (const term of [
    ...[...ends, ...combined].map((end) => `data.x ${end}`),
    'data.x[*] = 1',
    'timestamp > 2026-02-30',
  ])
    assert.throws(() => compileFilter({ where: [term] }), { code: 'INVALID_ARGUMENT' }, term);
});

test('stored terms keep loading, and new ones are stored in a form that older nodes understand', () => {
  assert.ok(holds('data.x = a or b', '"a or b"', compileStoredFilter));
  const old = { ...storedFilter({}), where: ['data.x = a or b', 'data.y == 1'] };
  assert.deepEqual(storedFilter(old, old), old);
  assert.throws(() => storedFilter(old), { code: 'INVALID_ARGUMENT' });
  assert.deepEqual(storedFilter({ where: ["data.x[0] == 'a'", 'type=b'] }).where, ['data.x.0 = "a"', 'type=b']);
});

test('numbers are ordered like bigints', async () => {
  await fc.assert(
    fc.property(
      fc.bigInt(-(10n ** 25n), 10n ** 25n),
      fc.bigInt(-1n, 1n),
      fc.constantFrom('', '.0', '00e-2'),
      (n, step, end) => {
        const results = ['<', '=', '>'].map((operator) => holds(`data.x ${operator} ${n}${end}`, String(n + step)));
        assert.deepEqual(results, [step < 0n, step === 0n, step > 0n]);
      },
    ),
    { numRuns: 500 },
  );
});

const TEXT = fc.string({ unit: fc.constantFrom(...'=<>!~\'"\\ ,a1é', ' and ', ' or '), maxLength: 6 });

test('a quoted value matches exactly that text', async () => {
  await fc.assert(
    fc.property(TEXT, fc.constantFrom('"', "'"), (any, quote) => {
      const text = any.replaceAll(quote, '');
      const term = `data.x = ${quote}${text}${quote}`;
      assert.ok(holds(term, JSON.stringify(text)) && !holds(term, JSON.stringify(`${text} `)));
    }),
    { numRuns: 500 },
  );
});

test('any term is either rejected or parses the same after conversion to its portable form', async () => {
  await fc.assert(
    fc.property(fc.constantFrom('=', '== ', '<>', ' LIKE '), TEXT, (operator, text) => {
      const term = `data.x${operator}${text}`;
      let portable: string;
      try {
        portable = portableTerm(term, 'where');
      } catch (error) {
        return assert.ok(error instanceof FlotillaError && error.code === 'INVALID_ARGUMENT');
      }
      assert.deepEqual(parseTerm(portable, 'where'), parseTerm(term, 'where'));
    }),
    { numRuns: 3000 },
  );
});
