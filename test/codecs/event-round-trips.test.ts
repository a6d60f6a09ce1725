import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter } from '../../src/base/index.ts';
import {
  cloudEventToJson,
  type EventJson,
  eventToJson,
  exportedEventFromJson,
  newEventFromCloudEvent,
  newEventFromHeaders,
} from '../../src/codecs/index.ts';
import type { NewEvent } from '../../src/event/index.ts';
import { anyMetadata, anyTags } from '../support/event-attributes.ts';
import { fc } from '../support/fast-check.ts';
import { scaled } from '../support/scale.ts';

const REQUIRED = { specversion: '1.0', id: '1', source: '/s', type: 't' };
const data = new Uint8Array();
const ABSENT = { parentId: undefined, type: undefined, contentType: undefined, metadata: undefined };
const stored = (event: NewEvent): EventJson =>
  eventToJson({ ...ABSENT, ...event, id: { counter: counter(7), actor: actorId(1) }, timestampMs: 0 });
const cloudOf = (event: NewEvent) => JSON.parse(cloudEventToJson(stored(event), '/s'));
const structured = (attributes: object) => newEventFromCloudEvent(JSON.stringify({ ...REQUIRED, ...attributes }), 'e');
const binary = (encode: (text: string) => string) => (attributes: object) => {
  const headers = Object.entries({ ...REQUIRED, ...attributes }).map(([name, text]) => [`ce-${name}`, encode(text)]);
  return newEventFromHeaders(Object.fromEntries(headers), data);
};
const fullyEncoded = binary(encodeURIComponent);
/** Encodes only what the HTTP binding requires. */
const minimallyEncoded = binary((text) => text.replace(/[^!-~]|["%]/gu, encodeURIComponent));
const unencoded = binary(String);

test('the version, tags and metadata survive any series of exports and CloudEvents', async () => {
  const trip = fc.constantFrom(
    (event: NewEvent) => exportedEventFromJson(JSON.stringify(stored(event)), 'line 1').event,
    ...[structured, fullyEncoded, minimallyEncoded].map((send) => (event: NewEvent) => send(cloudOf(event))),
  );
  const versions = fc.record(
    { 'flotilla-version': fc.constantFrom('2', '10', 'one', ''), 'flotilla-compatible-since': fc.constant('1') },
    { requiredKeys: [] },
  );
  await fc.assert(
    fc.property(anyMetadata, versions, anyTags, fc.array(trip, { maxLength: 3 }), (own, version, tags, trips) => {
      const metadata = new Map([...own, ...Object.entries(version)]);
      const copy = trips.reduce<NewEvent>((event, next) => next(event), { namespace: '/a', data, metadata, tags });
      const kept = [...(copy.metadata ?? [])].filter(([key]) => !/^ce-(id|source|time)$/.test(key));
      assert.deepEqual([new Map(kept), copy.tags ?? []], [metadata, tags]);
    }),
    { numRuns: scaled(500, 50_000) },
  );
});

test('spaces around the commas of flotillatags are dropped', () => {
  for (const send of [structured, fullyEncoded, minimallyEncoded, unencoded]) {
    const { tags } = send({ flotillatags: ' order:9, customer:7 ,\tname:Doe%2C Jo ' });
    assert.deepEqual(tags, ['order:9', 'customer:7', 'name:Doe, Jo']);
    assert.deepEqual(send({ flotillatags: 'name:a%2Cb' }).tags, ['name:a,b']);
  }
  assert.deepEqual(structured({ flotillatags: 'url:a%20b' }).tags, ['url:a%20b']);
});

test('flotillametadata survives a sender that does not encode headers', () => {
  const cloud = cloudOf({ namespace: '/a', data, metadata: new Map([['User-Id', '😀%20\n']]) });
  assert.equal(unencoded(cloud).metadata?.get('User-Id'), '😀%20\n');
});

test('flotillaversion is a number or a string, and is returned as it was sent', () => {
  for (const flotillaversion of [2, '2']) {
    const event = structured({ flotillaversion });
    assert.deepEqual([event.metadata?.get('flotilla-version'), cloudOf(event).flotillaversion], ['2', flotillaversion]);
  }
});

test('rejects an invalid or contradictory flotillaversion or flotillametadata', () => {
  for (const flotillaversion of [0, 1.5, '', 'two'])
    assert.throws(() => structured({ flotillaversion }), /e\.flotillaversion: must be a positive integer/);
  for (const flotillametadata of ['x', '[]', '{"A":1}', '{"ce-id":"2"}', '{"flotilla-version":"3"}'])
    assert.throws(() => structured({ flotillaversion: 2, flotillametadata }), /e\.flotillametadata: /);
});
