import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mayMatchTemplate } from '../../src/event/index.ts';

test('a glob is ruled out only if it matches no namespace of a template', () => {
  const mayMatch = (glob: string): boolean => mayMatchTemplate(glob, '/orders/{id}/placed');
  for (const glob of ['**', '/**/*', '/orders/7/**', '**/placed', '/or*/7/[p]laced', '/orders/**/7/placed'])
    assert.ok(mayMatch(glob), glob);
  for (const glob of ['/orders/*', '/users/**', '/**/paid', '/orders/*/pa*', '/orders/7/placed/*'])
    assert.ok(!mayMatch(glob), glob);
});
