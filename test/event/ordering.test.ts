import assert from 'node:assert/strict';
import { test } from 'node:test';
import { areSameRules, checkedOrderRules, findRegroupedKey, Ordering, tagOfKey } from '../../src/event/index.ts';

const rules = (...templates: string[]) => templates.map((namespace) => ({ namespace }));

test('the longest matching template determines the ordering key', () => {
  const ordering = new Ordering([
    ...rules('/shops/{s}', '/shops/{s}/orders/{id}', '/config'),
    { namespace: '/shops/{s}/payments', tag: 'order:' },
    { tag: 'customer:' },
  ]);
  const keyOf = (namespace: string, ...tags: string[]): string => {
    const key = ordering.keyOf({ namespace, tags });
    return tagOfKey(key) ?? key;
  };
  assert.equal(keyOf('/shops/a/orders/7/placed', 'customer:1'), '/shops/a/orders/7');
  assert.equal(keyOf('/shops/a/orders'), '/shops/a');
  assert.equal(keyOf('/shops/a'), '/shops/a');
  assert.equal(keyOf('/shops/a/payments/1', 'customer:1', 'order:7', 'order:8'), 'order:7');
  assert.equal(keyOf('/shops/a/payments/1'), '/shops/a');
  assert.equal(keyOf('/config/a/b'), '/config');
  assert.equal(keyOf('/configs', 'customer:1'), 'customer:1');
  assert.equal(keyOf('/shops//x'), '/shops//x');
  assert.equal(keyOf(''), '');
});

test('invalid rules are refused', () => {
  for (const rule of [{}, { tag: '' }, { tag: 'a\n' }, ...rules('', '/a/*', '/a/{id}/', '/a/x{id}', '/a/{}')])
    assert.throws(() => checkedOrderRules([rule]), { code: 'INVALID_ARGUMENT', message: /^orderBy/ });
});

test('parameter names and the order of templates do not matter', () => {
  assert.ok(areSameRules(rules('/a/{x}', '/b'), rules('/b', '/a/{y}')));
  assert.ok(!areSameRules([{ tag: 'a' }, { tag: 'b' }], [{ tag: 'b' }, { tag: 'a' }]));
});

test('adding a template changes the ordering key only for namespaces that it overlaps', () => {
  const before = rules('/orders/{id}');
  assert.equal(findRegroupedKey(['/orders/7'], before, rules('/orders/{id}', '/carts/{id}')), undefined);
  assert.equal(findRegroupedKey(['/orders/7'], before, rules('/orders/{id}', '/orders/{id}/notes')), '/orders/7');
  assert.equal(findRegroupedKey(['/x', '/orders/7/placed'], [], before), '/orders/7/placed');
});
