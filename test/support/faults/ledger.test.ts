import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.ts';
import { StreamLedger } from '../../faults/mixed/stream-ledger.ts';

type Row = readonly [namespace: string, data: string, parentId?: string];

function verify(rows: readonly Row[]): void {
  const ledger = new StreamLedger('orders');
  ledger.acknowledged.set('job', '1').set('link', '3');
  ledger.recordFailure('maybe', new FlotillaError('OUTCOME_UNKNOWN', 'no response'));
  ledger.recordFailure('rejected', new FlotillaError('NOT_LEADER', 'not the leader'));
  ledger.verify(
    rows.map(([namespace, data, parentId], at) => ({ id: String(at + 1), counter: at + 1, namespace, data, parentId })),
  );
}

test('the checker for mixed-fault runs detects each kind of violation', () => {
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
  assert.throws(() => verify([...valid, ['/idle', 'other']]), /4 was never sent/);
  assert.throws(() => verify([...valid, ['/idle', 'rejected']]), /4 was rejected: not the leader/);
  assert.throws(() => verify([...valid, ['/forbidden', 'maybe']]), /without permission/);
});

test('the checker detects a gap between an aged history and the events of the run', () => {
  const ledger = new StreamLedger('default', { id: '70', counter: 70 });
  ledger.recordFailure('maybe', new FlotillaError('OUTCOME_UNKNOWN', 'no response'));
  const at = (counter: number) => [
    { id: `${counter}`, counter, namespace: '/idle', data: 'maybe', parentId: undefined },
  ];
  ledger.verify(at(71));
  assert.throws(() => ledger.verify(at(72)), /a gap before 72/);
});
