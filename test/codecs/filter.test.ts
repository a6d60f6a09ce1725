import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter, finish } from '../../src/base/index.ts';
import { matchesLike, parseLike } from '../../src/codecs/filter/like.ts';
import { compileFilter, type FilterTerms } from '../../src/codecs/index.ts';
import { compileNamespaces, type Event } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';

const EVENT: Event = {
  id: { counter: counter(7), actor: actorId(1) },
  parentId: { counter: counter(3), actor: actorId(2) },
  namespace: '/orders/7/placed',
  timestampMs: Date.parse('2026-03-01T12:00:00Z'),
  type: 'placed',
  contentType: 'application/json',
  metadata: new Map([
    ['source', 'web'],
    ['ce.id', '9'],
  ]),
  data: Buffer.from('{"total":100,"who":"Ada","paid":true,"by":null,"lines":[{"sku":"b-1"}]}'),
};

function selects(terms: FilterTerms, event: Event = EVENT): boolean {
  const { namespaces, condition } = compileFilter(terms);
  return namespaces.matches(event.namespace) && (condition === undefined || finish(condition(event)));
}

test('a term matches according to its operator, and never matches a missing field', () => {
  const cases: readonly (readonly [term: string, holds: boolean])[] = [
    ['type = placed', true],
    ['type != placed', false],
    ['contentType like application/%', true],
    ['metadata.source = web', true],
    ['metadata.source=web', true],
    ['metadata.ce.id = 9', true],
    ['metadata.none != web', false],
    ['parentId = 3.2', true],
    ['parentId > 2.9', true],
    ['timestamp >= 2026-03-01', true],
    ['timestamp < 2026-03-01T12:00:00Z', false],
    ['data.total >= 100', true],
    ['data.total > 100', false],
    ['data.total = 1e2', true],
    ['data.total = "100"', false],
    ['data.total != "100"', true],
    ['data.total < many', false],
    ['data.who = Ada', true],
    ['data.who = " Ada"', false],
    ['data.who ilike a_A', true],
    ['data.who like a%', false],
    ['data.who >= Ad', true],
    ['data.paid = true', true],
    ['data.by = null', true],
    ['data.lines.0.sku like b-%', true],
    ['data.lines != x', false],
    ['data.nobody != x', false],
  ];
  for (const [term, holds] of cases) assert.equal(selects({ where: [term] }), holds, term);
  const noJson = { ...EVENT, data: Buffer.from([0xff, 0x22]) };
  assert.equal(selects({ where: ['data.total != 1'] }, noJson), false);
});

test('a filter requires one of its globs, one of its types, every "where" term and no "exclude" match', () => {
  assert.ok(selects({}));
  assert.ok(selects({ globs: ['/none', '/orders/**'], types: ['none', 'placed'], exclude: ['/orders/8/*'] }));
  assert.ok(!selects({ globs: ['/none'], types: ['placed'] }));
  assert.ok(!selects({ exclude: ['/none', '/orders/*/placed'] }));
  assert.ok(!selects({ types: ['none'] }));
  assert.ok(!selects({ where: ['type = placed', 'data.total = 1'] }));
  assert.ok(!selects({ types: [''] }) && selects({ types: [''] }, { ...EVENT, type: undefined }));
});

test('ignoreCase matches namespaces case-insensitively', () => {
  assert.ok(selects({ globs: ['/ORDERS/**'], ignoreCase: true }));
  assert.ok(!selects({ exclude: ['/Orders/[0-9]/P*'], ignoreCase: true }));
  assert.ok(!selects({ globs: ['/ORDERS/**'] }));
});

test('every namespace that a filter matches starts with one of its prefixes', async () => {
  const part = fc.constantFrom('/a', '/A', '/b', '/ab', '/*', '/**', '/a/b');
  const glob = fc.array(part, { minLength: 1, maxLength: 3 }).map((parts) => parts.join(''));
  const terms = fc.record({ globs: fc.array(glob, { maxLength: 3 }), ignoreCase: fc.boolean() });
  const name = fc.array(fc.constantFrom('/a', '/A', '/b', '/ab', '/'), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(terms, name, (each, parts) => {
      const { prefixes, matches } = compileNamespaces(each);
      const namespace = parts.join('');
      assert.ok(!matches(namespace) || prefixes.some((prefix) => `${namespace}\0`.startsWith(prefix)), namespace);
    }),
    { numRuns: 2000 },
  );
  assert.deepEqual(compileNamespaces({ globs: ['/a/b/*', '/a/**', '/c', '/c'] }).prefixes, ['/a/', '/c\0']);
});

test('rejects an invalid term and names it in the error', () => {
  const refused: readonly (readonly [terms: FilterTerms, message: RegExp])[] = [
    [{ where: ['type = a', 'total'] }, /^where\[1\]: "total" is not FIELD OP VALUE/],
    [{ where: ['total = 1'] }, /^where\[0\]: the field "total" is unknown/],
    [{ where: ['timestamp > 2026'] }, /^where\[0\]: "2026" is not a valid time/],
    [{ where: ['parentId = 7'] }, /^where\[0\]: "7" is not an event id/],
    [{ globs: ['/a', '/b**'] }, /^globs\[1\]: the glob/],
    [{ globs: ['/b**'] }, /^glob: the glob/],
    [{ exclude: ['['] }, /^exclude\[0\]: the glob/],
    [{ types: new Array(33).fill('a') }, /^filter: 33 terms exceed/],
    [{ types: ['a'.repeat(8193)] }, /^filter: 8193 bytes exceed/],
  ];
  for (const [terms, message] of refused)
    assert.throws(() => compileFilter(terms), { code: 'INVALID_ARGUMENT', message });
});

test('"like" agrees with the equivalent regular expression', async () => {
  const character = fc.constantFrom('a', 'b', '%', '_', '\\', '😀', '.');
  const text = fc.array(character, { maxLength: 10 }).map((characters) => characters.join(''));
  await fc.assert(
    fc.property(text, text, (value, pattern) => {
      const source = pattern.replace(/\\?[\s\S]/gu, (unit) => {
        if (unit === '%') return '[^]*';
        if (unit === '_') return '[^]';
        // Match any other character literally, escaping it if it is special in a regular expression.
        return [...unit].at(-1)?.replace(/[\\.]/u, '\\$&') ?? '';
      });
      assert.equal(finish(matchesLike(value, parseLike(pattern))), new RegExp(`^${source}$`, 'u').test(value), source);
    }),
    { numRuns: 3000 },
  );
});
