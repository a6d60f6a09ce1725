import assert from 'node:assert/strict';
import { test } from 'node:test';
import { contextOf } from '../../../src/client/client-options.ts';
import { EventRead } from '../../../src/client/read/event-read.ts';
import { until } from '../../support/until.ts';
import { captureCodedWarnings } from '../../support/warnings.ts';

test('a non-durable event has no id, does not advance the position, and reports the drop count', () => {
  const dropped: number[] = [];
  const read = new EventRead(contextOf({ stream: 's' }), {
    tail: true,
    nonDurable: true,
    limit: 1,
    onDropped: (count) => dropped.push(count),
  });
  const event = { id: '', parentId: '', timestampMs: 0, type: '', contentType: '', metadata: new Map() };
  const events = [{ ...event, namespace: '/a', data: Buffer.from('x'), tags: [], occurredAt: '', deliverAtMs: 0 }];
  const taken = read.take({ content: { $case: 'nonDurable', value: { events, dropped: 3 } } }, 'a:1');
  assert.deepEqual(JSON.parse(JSON.stringify(taken)), [
    { durable: false, namespace: '/a', timestamp: '1970-01-01T00:00:00.000Z', data: 'x' },
  ]);
  assert.deepEqual([taken?.[0]?.id, taken?.[0]?.durable, dropped], ['', false, [3]]);
  assert.deepEqual([read.complete, read.request().startAfter, read.request().limit], [false, '', 1]);
});

test('a read continues if its onDropped rejects', async (context) => {
  const warnings = captureCodedWarnings(context);
  const onDropped = () => Promise.reject(new Error('down'));
  const read = new EventRead(contextOf({ stream: 's' }), { tail: true, nonDurable: true, onDropped });
  read.take({ content: { $case: 'nonDurable', value: { events: [], dropped: 3 } } }, 'a:1');
  await until('it has warned', () => warnings.length > 0);
  assert.deepEqual([warnings, read.complete], [['FLOTILLA_CALLBACK_FAILED: onDropped failed: down'], false]);
});
