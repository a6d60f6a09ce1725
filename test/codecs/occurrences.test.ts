import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, ByteSink, counter } from '../../src/base/index.ts';
import * as wire from '../../src/codecs/index.ts';
import { type Event, givenOccurrenceOf, hasOccurrences } from '../../src/event/index.ts';

const ID = { counter: counter(1), actor: actorId(1) };
const NONE = { parentId: undefined, type: undefined, contentType: undefined, metadata: undefined };
const EVENT: Event = { ...NONE, id: ID, timestampMs: 5, namespace: '/a', data: new Uint8Array(1000) };
const TIMES = [Date.parse('0001-01-01'), -1, 0, undefined, 2e9, 1.7e12, Date.parse('9999-12-31T23:59:59.999Z')];
const timesOf = (events: readonly Pick<Event, 'occurredAt'>[]) => events.map(({ occurredAt }) => occurredAt);

test('every encoding keeps occurrence times, with or without tags, schedules and compression', () => {
  for (const extra of [{}, { tags: ['a'] }, { deliverAt: 2e12 }, { tags: ['a'], deliverAt: 2e12 }]) {
    const events = TIMES.map((occurredAt) => ({ ...EVENT, ...extra, ...(occurredAt !== undefined && { occurredAt }) }));
    for (const packed of [wire.packBody(events), wire.compressBody(wire.packBody(events))]) {
      wire.checkPackedBody(packed, { eventDataBytes: 1000 });
      const reader = wire.openBody(packed.body);
      assert.deepEqual(
        events.map((_, at) => wire.eventToJson(reader.eventAt(at, ID, 5))),
        events.map(wire.eventToJson),
      );
    }
    const rows = new ByteSink();
    for (const event of events) wire.writeRow(rows, event);
    assert.deepEqual(timesOf(wire.eventsInRows(rows.bytes)), TIMES);
    assert.deepEqual(timesOf(events.map(wire.eventToProto).map(wire.eventFromProto)), TIMES);
    const lines = events.map((event) => JSON.stringify(wire.eventToJson(event)));
    assert.deepEqual(timesOf(lines.map((line) => wire.newEventFromJson(line, 'line'))), TIMES);
  }
});

test('a column with an invalid time or without any is rejected', () => {
  for (const value of [Number.NaN, -0, 0.5, 1e15, Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY]) {
    const body = Buffer.from(wire.packBody([{ ...EVENT, occurredAt: 1 }]).body);
    body.writeDoubleLE(value, body.length - 9);
    assert.throws(() => wire.openBody(body), /occurrence time/);
  }
});

test('a time in the wrong unit or an ambiguous form is rejected', () => {
  for (const value of [1.7e9, 1.7e15, '1700000000', '', '03/04/2024', '2024-02-31', new Date(Number.NaN), {}, true])
    assert.throws(() => wire.occurredAtFrom(value, 'occurredAt'), {
      code: 'INVALID_ARGUMENT',
      message: /^occurredAt: /,
    });
});

test("a CloudEvent's time needs no column, keeps its spelling, and yields to a new time", () => {
  const time = '1969-07-20t21:17:40.123456+01:00';
  const sent = wire.newEventFromCloudEvent(
    JSON.stringify({ specversion: '1.0', id: '1', source: '/a', type: 't', time }),
    'event',
  );
  const timeIn = (event: object) =>
    JSON.parse(wire.cloudEventToJson(wire.eventToJson({ ...EVENT, ...event }), 's')).time;
  const copy = wire.newEventFromJson(JSON.stringify(wire.eventToJson({ ...EVENT, metadata: sent.metadata })), 'line');
  assert.equal(givenOccurrenceOf(copy), Date.parse('1969-07-20T20:17:40.123Z'));
  assert.equal(hasOccurrences(wire.packBody([sent, copy]).body), false);
  assert.equal(timeIn(sent), time);
  assert.equal(timeIn({ ...sent, occurredAt: 0 }), '1970-01-01T00:00:00.000Z');
  assert.equal(givenOccurrenceOf({ metadata: new Map([['ce-time', '2024-13-45T00:00:00Z']]) }), undefined);
});

test("a filter's key carries its limits to other threads", () => {
  const { condition } = wire.filterOfKey(wire.filterKeyOf({}, undefined, { sinceMs: -1, untilMs: 0 }));
  assert.deepEqual(
    TIMES.filter((occurredAt) => condition?.({ ...EVENT, occurredAt }).next().value),
    [-1],
  );
});
