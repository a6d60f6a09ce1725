import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EmittedWarnings } from '../../src/client/options/warnings.ts';

test('a warning for each of many tenants is limited, and hides no warning of another code', () => {
  const emitted = new EmittedWarnings();
  const tenants = Array.from({ length: 1000 }, (_, at) => `tenant-${at}`);
  assert.equal(tenants.filter((key) => emitted.add(key, 'FLOTILLA_ORDER_AMBIGUOUS')).length, 256);
  assert.equal(emitted.add('email', 'FLOTILLA_ORDER_DIFFERS'), true);
  assert.equal(emitted.add('email', 'FLOTILLA_ORDER_DIFFERS'), false);
  assert.equal(emitted.add('email', 'FLOTILLA_ORDER_TAG'), true);
});
