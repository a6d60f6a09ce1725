import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter } from '../../../src/base/index.ts';
import { type Event, plainEvent } from '../../../src/client/read/event.ts';

const eventOf = (data: string): Event =>
  plainEvent({
    id: { counter: counter(1), actor: actorId(1) },
    parentId: undefined,
    namespace: '/a',
    timestampMs: 0,
    data: Buffer.from(data),
    type: undefined,
    contentType: undefined,
    metadata: undefined,
  });

test('text() keeps a leading U+FEFF, and json() skips it', () => {
  for (const text of ['\ufeff', '\ufeffbom', '\ufeff\ufeff', 'a\ufeff']) assert.equal(eventOf(text).text(), text);
  assert.deepEqual(eventOf('\ufeff{"b":1}').json(), { b: 1 });
});
