import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  compileQuery,
  isEmptyItem,
  matchesQuery,
  NAME_END,
  type QueriedFields,
  type QueryItem,
  type QueryTerms,
} from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';
import { referenceFilter } from '../support/selection/reference-filter.ts';

const NAMESPACES = ['/a', '/a/1', '/a/10', '/a/.x', '/a/1/b', '/ab', '/b/1', '/b/*', '/$dead', '/$dead/1'];
const EVENTS: QueriedFields[] = NAMESPACES.flatMap((namespace) =>
  [undefined, 'x', 'y'].flatMap((type) =>
    [undefined, ['p'], ['q'], ['p', 'q']].map((tags) => ({ namespace, type, tags })),
  ),
);

const few = (...texts: string[]) => fc.oneof(fc.constant([]), fc.subarray(texts, { maxLength: 2 }));
const itemFields = {
  globs: few('/a', '/a/*', '/a/**', '/**/*', '/*/1*', '/$dead/**'),
  subtrees: few('/a', '/a/1', '/$dead'),
  templates: few('/*/1', '/a/*', '/*', '/a/*/b', '/$dead/*'),
  types: few('x', 'y'),
  tags: few('p', 'q'),
};
const anyQuery = fc.record({
  ...itemFields,
  exclude: few('/a/1', '/b/*'),
  anyOf: fc.array(
    fc.record(itemFields).filter((item) => !isEmptyItem(item)),
    { maxLength: 3 },
  ),
});

test('a compiled query matches what its terms describe, and its prefixes cover every match', async () => {
  await fc.assert(
    fc.property(anyQuery, (terms) => {
      const query = compileQuery(terms);
      const matches = EVENTS.filter((event) => matchesQuery(query, event));
      assert.deepEqual(matches, EVENTS.filter(referenceFilter(terms)));
      const { prefixes, names } = query.namespaces;
      for (const { namespace } of matches)
        assert.ok(names?.includes(namespace) ?? prefixes.some((prefix) => (namespace + NAME_END).startsWith(prefix)));
    }),
  );
});

test('the size of a query is limited across its items', () => {
  const items = (item: QueryItem): QueryTerms => ({ anyOf: Array.from({ length: 64 }, () => item) });
  const texts = (count: number, length: number): string[] =>
    Array.from({ length: count }, (_, at) => `/${at}`.padEnd(length, 'x'));
  for (const [terms, message] of [
    [items({ globs: texts(5, 4) }), /320 globs and subtrees exceed the limit of 256/],
    [items({ subtrees: texts(1, 257) }), /16448 bytes of globs and subtrees exceed the limit of 16384/],
    [items({ templates: texts(17, 4) }), /1088 templates exceed the limit of 1024/],
    [items({ tags: texts(5, 256) }), /81920 bytes exceed the limit of 65536/],
    [{ templates: ['/a*'] }, /templates\[0\]: .* is not a template/],
    [{ subtrees: ['/a/'] }, /subtrees\[0\]: .* ends with a slash/],
  ] as const)
    assert.throws(() => compileQuery(terms), { code: 'INVALID_ARGUMENT', message });
});
