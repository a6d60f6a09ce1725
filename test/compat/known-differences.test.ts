import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unaccepted } from '../../scripts/compat/known-differences.ts';

test('an entry accepts its difference, and a star matches any text', () => {
  const known = '# Replaced by open().\nstart(): removed\nNode.*: removed\n\n# Unused.\nlist: items[].id\n';
  const differences = ['start(): removed', 'Node.stop: removed', 'Node.address: removed', 'list: items[].id'];
  assert.deepEqual(unaccepted(differences, known), []);
  assert.deepEqual(unaccepted([...differences, 'Nodes: removed'], known), ['lacks: Nodes: removed']);
});

test('an entry needs a reason and a difference', () => {
  assert.deepEqual(unaccepted(['a', 'b'], '# Why.\na\nc\n\nb\n'), [
    'lists what does not differ: c',
    'gives no reason for: b',
  ]);
});
