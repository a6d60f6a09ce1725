import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Ledger } from '../../../scripts/faults/mixed/ledger.js';

type Row = readonly [namespace: string, text: string, parentId?: string];

function verify(rows: readonly Row[]): void {
  const ledger = new Ledger('orders');
  ledger.acknowledged.set('job', '1').set('link', '3');
  ledger.unknown.add('maybe');
  ledger.verify(
    rows.map(([namespace, text, parentId], at) => ({ id: String(at + 1), counter: at + 1, namespace, text, parentId })),
  );
}

test('the mixed fault run detects each kind of violation', () => {
  const valid: Row[] = [
    ['/jobs/1', 'job'],
    ['/results', '', '1'],
    ['/chain', 'link'],
  ];
  verify(valid);
  verify([...valid, ['/chain', 'maybe', '3']]);
  assert.throws(() => verify(valid.slice(0, 2)), /3 is lost/);
  assert.throws(() => verify([...valid, ['/jobs/1', 'job']]), /4 duplicates 1/);
  assert.throws(() => verify([...valid, ['/results', '', '1']]), /second result/);
  assert.throws(() => verify([...valid, ['/jobs/1', 'maybe']]), /the group skipped 4/);
  assert.throws(() => verify([...valid, ['/chain', 'maybe']]), /condition was false/);
  assert.throws(() => verify([...valid, ['/idle', 'other']]), /refused or never sent/);
  assert.throws(() => verify([...valid, ['/forbidden', 'maybe']]), /without permission/);
});
