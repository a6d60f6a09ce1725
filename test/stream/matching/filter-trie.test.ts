import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileNamespaces, dueNamespace, narrowed } from '../../../src/event/index.js';
import { withDueCopies } from '../../../src/stream/lookup/due-copies.js';
import { FilterTrie } from '../../../src/stream/matching/filter-trie.js';
import { fc } from '../../support/fast-check.js';
import { scaled } from '../../support/scale.js';

function candidates<Value>(trie: FilterTrie<Value>, namespace: string): Value[] {
  const found = new Set<ReadonlySet<Value>>();
  trie.collect(namespace, found);
  return [...new Set([...found].flatMap((values) => [...values]))];
}

const path = (components: readonly string[], maxLength: number) =>
  fc
    .tuple(fc.constantFrom('/', '/', '/', ''), fc.array(fc.constantFrom(...components), { minLength: 1, maxLength }))
    .map(([start, parts]) => start + parts.join('/'))
    .filter((text) => text !== '');
const NAME = path(['a', 'a', 'b', 'B', 'a1', 'A1', '.a', '', '*', '**', 'b]'], 4);
const GLOB = path(['a', 'a', 'b', 'B', 'A1', '.a', '', '*', '*', '**', '**', 'a*', '?', '[a/b]', '[*]', 'b]'], 4);
const TERMS = fc.oneof(
  fc.record({ globs: fc.array(GLOB, { maxLength: 2 }), ignoreCase: fc.boolean() }),
  fc.record({ templates: fc.array(path(['a', 'B', '*'], 3), { minLength: 1, maxLength: 2 }) }),
  fc.record({ subtrees: fc.array(path(['a', 'B', '*'], 2), { minLength: 1, maxLength: 2 }) }),
);

test('a filter is a candidate for every namespace that it matches', () => {
  let matched = 0;
  const inputs = [TERMS, fc.option(TERMS), fc.boolean(), fc.array(NAME, { minLength: 60, maxLength: 60 })] as const;
  const property = fc.property(...inputs, (terms, scope, isGroup, names) => {
    const own = scope ? narrowed(compileNamespaces(terms), compileNamespaces(scope)) : compileNamespaces(terms);
    const filter = isGroup ? withDueCopies({ namespaces: own }).namespaces : own;
    const trie = new FilterTrie<string>();
    trie.add(filter, 'filter');
    for (const name of [...names, ...names.map(dueNamespace)].filter((each) => filter.matches(each))) {
      matched++;
      assert.deepEqual(candidates(trie, name), ['filter'], name);
    }
  });
  fc.assert(property, { numRuns: scaled(1000, 100_000) });
  assert.ok(matched > 1000, `only ${matched} names matched`);
});

test('a literal component excludes a filter, wherever it stands', () => {
  const trie = new FilterTrie<string>();
  const deep = '/1/2/3/4/5/6/7/8/9';
  const globs = ['/orders/**', '/orders/*/paid', '/*/7/*', '/**/refunded', '/invoices/7', `${deep}/*/paid`];
  const removals = globs.map((glob) => trie.add(compileNamespaces({ globs: [glob] }), glob));
  assert.deepEqual(candidates(trie, '/orders/7/paid').sort(), ['/*/7/*', '/orders/**', '/orders/*/paid']);
  assert.deepEqual(candidates(trie, '/invoices/8/a/refunded'), ['/**/refunded']);
  assert.deepEqual(candidates(trie, `${deep}/x/paid`), [`${deep}/*/paid`]);
  assert.deepEqual(candidates(trie, '/invoices/8'), []);
  for (const remove of removals) remove();
  assert.equal(trie['root'].children.size, 0);
});
