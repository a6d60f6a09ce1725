import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileNamespaces } from '../../../src/event/index.ts';
import { FilterTrie } from '../../../src/stream/matching/filter-trie.ts';

function candidates<Value>(trie: FilterTrie<Value>, namespace: string): Value[] {
  const found = new Set<ReadonlySet<Value>>();
  trie.collect(namespace, found);
  return [...new Set([...found].flatMap((values) => [...values]))];
}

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
