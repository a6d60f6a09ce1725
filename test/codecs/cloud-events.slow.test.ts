import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { actorId, counter } from '../../src/base/index.ts';
import {
  cloudEventSource,
  cloudEventToJson,
  eventToJson,
  isCloudEvent,
  newEventFromCloudEvent,
  newEventFromHeaders,
} from '../../src/codecs/index.ts';
import type { Event, NewEvent } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';

const REQUIRED = { specversion: '1.0', id: 'a1', source: 'https://shop.example', type: 'placed' };
const SOURCE = cloudEventSource('i');

const take = (attributes: Record<string, unknown>): NewEvent =>
  newEventFromCloudEvent(JSON.stringify({ ...REQUIRED, ...attributes }), 'events[0]');
const textOf = (event: NewEvent): string => Buffer.from(event.data).toString('utf8');
const stored = (event: NewEvent): Event => ({
  ...{ parentId: undefined, type: undefined, contentType: undefined, metadata: undefined, ...event },
  id: { counter: counter(7), actor: actorId(1) },
  timestampMs: 0,
});
const give = (event: NewEvent): string => cloudEventToJson(eventToJson(stored(event)), SOURCE);

describe('CloudEvents', () => {
  test('the namespace is the subject, or the source if there is no subject', () => {
    assert.equal(take({ subject: '/orders/7' }).namespace, '/orders/7');
    assert.equal(take({}).namespace, 'https://shop.example');
    assert.equal(take({ subject: null }).namespace, 'https://shop.example');
  });

  test('a CloudEvent keeps its attributes and gains its event id as flotillaid', () => {
    const attributes = {
      ...{ subject: '/orders/7', time: '2026-01-31T12:00:00.5+01:00', dataschema: 'https://shop.example/placed' },
      ...{ datacontenttype: 'application/vnd.shop+json', traceparent: '00-1-2-01', parentid: '3.1' },
    };
    assert.deepEqual(JSON.parse(give(take({ ...attributes, data: { total: 42 } }))), {
      ...{ ...REQUIRED, ...attributes },
      ...{ flotillaid: '0000000000000000000700001', data: { total: 42 } },
    });
  });

  test('any CloudEvent is returned unchanged, apart from flotillaid', async () => {
    const optional = { requiredKeys: [] };
    const attributes = fc.record(
      {
        subject: fc.constantFrom('/a', REQUIRED.source),
        time: fc.constant('2026-01-31T12:00:00Z'),
        priority: fc.oneof(fc.integer(), fc.boolean(), fc.constantFrom('5', 'true', '')),
      },
      optional,
    );
    const otherType = fc.constantFrom('text/plain', 'application/xml', 'application/octet-stream');
    const jsonType = fc.constantFrom('application/json', 'application/ld+json; charset=utf-8');
    const base64 = fc.oneof(fc.uint8Array(), fc.json()).map((bytes) => Buffer.from(bytes).toString('base64'));
    const content = fc.oneof(
      fc.record({ datacontenttype: jsonType, data: fc.jsonValue() }, optional),
      fc.record({ datacontenttype: otherType, data: fc.string() }, optional),
      fc.record({ datacontenttype: fc.oneof(jsonType, otherType), ['data_base64']: base64 }, optional),
    );
    await fc.assert(
      fc.property(attributes, content, (some, more) => {
        const sent = JSON.parse(JSON.stringify({ ...REQUIRED, ...some, ...more }));
        assert.deepEqual(JSON.parse(give(take(sent))), { ...sent, flotillaid: '0000000000000000000700001' });
      }),
      { numRuns: 1000 },
    );
  });

  test('numbers keep their original digits', () => {
    const data = '{"data":1.0,"account":12345678901234567890}';
    const attributes = JSON.stringify({ list: 'no', ...REQUIRED }).slice(1, -1);
    const text = `{${attributes}, "d\\u0061ta" : ${data} , "subject":"/a"}`;
    const event = newEventFromCloudEvent(text, 'events[0]');
    assert.equal(textOf(event), data);
    assert.equal(event.contentType, 'application/json');
    assert.ok(give(event).endsWith(`,"data":${data}}`));
  });

  test('non-JSON data is stored as text or as bytes', () => {
    assert.equal(textOf(take({ datacontenttype: 'text/plain', data: 'a "b"' })), 'a "b"');
    assert.equal(textOf(take({ data: 'a' })), '"a"');
    assert.deepEqual([...take({ data_base64: '/w==' }).data], [0xff]);
    const binary: NewEvent = { namespace: '/a', data: Uint8Array.of(0xff) };
    assert.equal(JSON.parse(give(binary)).data_base64, '/w==');
    // The content type is JSON but the data is not, so it can be represented only as Base64.
    const broken: NewEvent = { namespace: '/a', data: Buffer.from('{'), contentType: 'application/json' };
    assert.equal(JSON.parse(give(broken)).data_base64, 'ew==');
  });

  test('in binary mode, attributes come from headers, with non-ASCII characters percent-encoded', () => {
    const headers = {
      ...{ host: 'x', 'content-type': 'text/csv', 'ce-specversion': '1.0', 'ce-id': 'a1', 'ce-type': 't' },
      ...{ 'ce-source': '/s', 'ce-subject': '/caf%C3%A9', 'ce-tenant': '100%25' },
    };
    const event = newEventFromHeaders(headers, Buffer.from('1,2'));
    assert.equal(event.namespace, '/café');
    assert.equal(event.contentType, 'text/csv');
    assert.deepEqual(Object.fromEntries(event.metadata ?? []), { 'ce-id': 'a1', 'ce-source': '/s', tenant: '100%' });
    const withHeader = (name: string, value: string) => newEventFromHeaders({ ...headers, [name]: value }, event.data);
    // The JavaScript SDK sends these without encoding them.
    assert.equal(withHeader('ce-tenant', 'é 100%').metadata?.get('tenant'), 'é 100%');
    assert.equal(withHeader('content-type', 'text/csv; name=a%20b').contentType, 'text/csv; name=a%20b');
    assert.throws(() => withHeader('ce-tenant', '%C0%A0'), /ce-tenant: .*%25/);
    assert.throws(() => withHeader('ce-data', 'x'), /ce-data: /);
    assert.throws(() => withHeader('ce-datacontenttype', 'image/png'), /contradicts content-type/);
    assert.ok(isCloudEvent(headers));
    for (const type of ['Application/CloudEvents+json; charset=utf-8', 'application/cloudevents-batch+json'])
      assert.equal(isCloudEvent({ ...headers, 'content-type': type }), false);
    assert.throws(() => newEventFromHeaders({ 'ce-specversion': '1.0' }, event.data), /^.*ce-id: /);
  });

  for (const [attributes, message] of [
    [{ specversion: '0.3' }, /events\[0\]\.specversion: only 1\.0/],
    [{ id: '' }, /events\[0\]\.id: /],
    [{ type: null }, /events\[0\]\.type: /],
    [{ time: 'yesterday' }, /events\[0\]\.time: .*RFC 3339/],
    [{ Tenant: 'x' }, /events\[0\]\."Tenant": /],
    [{ tenant: {} }, /events\[0\]\."tenant": /],
    [{ parentid: 'x' }, /events\[0\]\.parentid: /],
    [{ data: 1, data_base64: '' }, /either data or data_base64/],
    [{ data_base64: '*' }, /data_base64: .*Base64/],
    [{ datacontenttype: 'text/plain', data: 1 }, /events\[0\]\.data: must be a string/],
  ] as const)
    test(`rejects ${JSON.stringify(attributes)} and names the attribute`, () => {
      assert.throws(() => take(attributes), message);
    });

  test('namespace, type and data round-trip through a CloudEvent', async () => {
    const anyText = fc.string({ unit: 'binary', minLength: 1 });
    const anyEvent = fc.record({
      namespace: anyText,
      type: anyText,
      contentType: fc.constantFrom(undefined, 'application/json', 'text/plain', 'image/png'),
      data: fc.oneof(
        fc.uint8Array(),
        fc.json().map((text) => Uint8Array.from(Buffer.from(text))),
      ),
    });
    await fc.assert(
      fc.property(anyEvent, (event) => {
        const { namespace, type, data } = newEventFromCloudEvent(give(event), 'events[0]');
        assert.deepEqual([namespace, type, Buffer.from(data)], [event.namespace, event.type, Buffer.from(event.data)]);
      }),
    );
  });
});
