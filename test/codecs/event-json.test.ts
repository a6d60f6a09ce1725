import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { actorId, counter } from '../../src/base/index.ts';
import { eventsOf, eventToJson, newEventFromJson, packBody } from '../../src/codecs/index.ts';
import type { Event } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';
import { anyBatch, normalised, storedBatch } from './event-arbitrary.ts';

const event: Event = {
  id: { counter: counter(2), actor: actorId(3) },
  parentId: { counter: counter(1), actor: actorId(3) },
  namespace: '/a',
  timestampMs: Date.UTC(2024, 1, 29, 12, 30, 15, 7),
  data: Buffer.from('hello'),
  type: 't',
  contentType: 'text/plain',
  metadata: new Map([['k', 'v']]),
};
const bare: Event = {
  ...event,
  parentId: undefined,
  type: undefined,
  contentType: undefined,
  metadata: undefined,
  data: new Uint8Array(),
};

describe('event as JSON', () => {
  test('writes the specified keys in the specified order', () => {
    assert.equal(
      JSON.stringify(eventToJson(event)),
      '{"id":"0000000000000000000200003","parentId":"0000000000000000000100003","namespace":"/a",' +
        '"timestamp":"2024-02-29T12:30:15.007Z","type":"t","contentType":"text/plain",' +
        '"metadata":{"k":"v"},"data":"hello"}',
    );
  });

  test('omits absent fields', () => {
    assert.equal(
      JSON.stringify(eventToJson(bare)),
      '{"id":"0000000000000000000200003","namespace":"/a","timestamp":"2024-02-29T12:30:15.007Z"}',
    );
  });

  test('writes data as text if it is UTF-8, and otherwise as Base64', () => {
    const dataKeys = (data: Uint8Array) => {
      const { data: text, dataBase64 } = eventToJson({ ...bare, data });
      return [text, dataBase64];
    };
    assert.deepEqual(dataKeys(Buffer.from('\ufeffé😀\0\n')), ['\ufeffé😀\0\n', undefined]);
    assert.deepEqual(dataKeys(Buffer.from([0xff, 0x00])), [undefined, '/wA=']);
    assert.deepEqual(dataKeys(Buffer.from([0xed, 0xa0, 0x80])), [undefined, '7aCA']);
    assert.deepEqual(dataKeys(Buffer.from([0xc3])), [undefined, 'ww==']);
  });

  test('uses Base64 for large data with many control characters, but not for quotes or letters', () => {
    const sizeOf = (data: Buffer): number => JSON.stringify(eventToJson({ ...bare, data })).length / data.length;
    const bytes = 2 ** 20;
    assert.ok(sizeOf(Buffer.alloc(bytes)) < 1.4);
    assert.ok(sizeOf(Buffer.alloc(bytes, '\x1b[1mcoloured\x1b[0m in a log of a long line')) < 1.4);
    for (const text of ['"', '\n', '{"a":"b"}', '\ufffd', '\x1b[1mcoloured\x1b[0m in a log of a long line']) {
      const data = Buffer.from(text.repeat(bytes / 8));
      assert.equal(eventToJson({ ...bare, data }).data, data.toString(), text);
    }
  });

  test('keeps a key such as __proto__', () => {
    const line = JSON.stringify(eventToJson({ ...bare, metadata: new Map([['__proto__', 'x']]) }));
    assert.match(line, /"metadata":\{"__proto__":"x"\}/);
    assert.deepEqual(newEventFromJson(line, 'line 1').metadata, new Map([['__proto__', 'x']]));
  });

  test('an exported line imports as the same event, except for its id and timestamp', async () => {
    await fc.assert(
      fc.property(anyBatch, (events) => {
        for (const each of eventsOf(storedBatch(packBody(events.slice(0, 5))))) {
          assert.deepEqual(normalised(newEventFromJson(JSON.stringify(eventToJson(each)), 'line 1')), normalised(each));
        }
      }),
      { numRuns: 80 },
    );
  });

  test('uses the default namespace only if the line has none', () => {
    assert.equal(newEventFromJson('{}', 'line 1', '/given').namespace, '/given');
    assert.equal(newEventFromJson('{"namespace":"/own"}', 'line 1', '/given').namespace, '/own');
  });

  test('does not mistake repeats in other objects, in values or in data for duplicate keys', () => {
    const data = '{"k":1,"k":2}';
    const line = JSON.stringify({ namespace: 'namespace', type: 'type', metadata: { type: 'type', k: 'k' }, data });
    assert.equal(Buffer.from(newEventFromJson(line, 'line 1').data).toString(), data);
  });

  const refused: readonly (readonly [line: string, message: RegExp])[] = [
    ['', /^line 3: not JSON: /],
    ['{', /^line 3: not JSON: /],
    ['[]', /^line 3: not a JSON object/],
    ['null', /^line 3: not a JSON object/],
    ['"x"', /^line 3: not a JSON object/],
    ['{}', /^line 3\.namespace: is missing/],
    ['{"namespace":1}', /^line 3\.namespace: must be a string/],
    ['{"namespace":"/a","Data":"x"}', /^line 3: the key "Data" is unknown: use id, parentId,/],
    ['{"namespace":"/a","__proto__":{}}', /^line 3: the key "__proto__" is unknown/],
    ['{"namespace":"/a","parentId":"4."}', /^line 3\.parentId: "4\." is not an event id/],
    ['{"namespace":"/a","parentId":1.1}', /^line 3\.parentId: must be a string/],
    ['{"namespace":"/a","type":{}}', /^line 3\.type: must be a string/],
    ['{"namespace":"/a","metadata":[]}', /^line 3\.metadata: must be an object/],
    ['{"namespace":"/a","metadata":{"k":1}}', /^line 3\.metadata: the value of "k" must be a string/],
    ['{"namespace":"/a","data":{},"contentType":"text/plain"}', /^line 3\.data: must be a string/],
    ['{"namespace":"/a","data":"\\ud800"}', /^line 3\.data: contains a lone surrogate/],
    ['{"namespace":"/a","data":"","dataBase64":""}', /^line 3: specify either data or dataBase64/],
    ['{"namespace":"/a","dataBase64":"*"}', /^line 3\.dataBase64: is not valid padded Base64/],
    ['{"namespace":"/a","dataBase64":"YQ"}', /^line 3\.dataBase64: is not valid padded Base64/],
    ['{"namespace":"/a","dataBase64":"YR=="}', /^line 3\.dataBase64: is not valid padded Base64/],
    ['{"namespace":"/a","dataBase64":"YQ== "}', /^line 3\.dataBase64: is not valid padded Base64/],
    ['['.repeat(100_000), /^line 3: not JSON/],
    // Duplicate keys are rejected because one of the values would be lost silently.
    ['{"namespace":"/a","data":"x","data":"y"}', /^line 3: duplicate key "data"/],
    ['{"namespace":"/a","data":"x","d\\u0061ta" : "y"}', /^line 3: duplicate key "data"/],
    ['{"namespace":"/a","metadata":{"k":"1","j":"2","k":"3"}}', /^line 3: duplicate key "k"/],
    ['{"namespace":"/a","metadata":{"":"1","":"2"}}', /^line 3: duplicate key ""/],
    ['{"namespace":"/a","type":"\\\\\\"","type":"t"}', /^line 3: duplicate key "type"/],
  ];
  for (const [line, message] of refused) {
    test(`rejects ${JSON.stringify(line.slice(0, 60))}`, () => {
      assert.throws(() => newEventFromJson(line, 'line 3'), { code: 'INVALID_ARGUMENT', message });
    });
  }
});
