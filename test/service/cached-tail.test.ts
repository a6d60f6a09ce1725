import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { packBody } from '../../src/codecs/index.ts';
import { planRead, type ReadPart } from '../../src/service/read/read-request.ts';
import { Reader, ReadResources } from '../../src/service/read/read-resources.ts';
import { ReadSession } from '../../src/service/read/read-session.ts';
import { eventsIn, streamOf } from './read-fixture.ts';

test('a tail gets small batches from the cache, in order with partial batches and after a stall', async ({ mock }) => {
  const { cluster, stream } = await streamOf([{ namespaces: ['/a'], movesMs: 1, joins: false }], 1024 * 1024);
  const counters: number[] = [];
  const stop = new AbortController();
  const resources = new ReadResources();
  mock.getter(resources.slices, 'isDue', () => false);
  let blocked: Promise<void> | undefined;
  const send = (part: ReadPart): undefined =>
    void counters.push(...eventsIn(part, false).map(({ counter }) => counter));
  const running = new ReadSession({
    stream,
    plan: planRead({ stream: '', tail: true, packed: true, filter: { globs: ['/a'] } }, stream),
    sink: { send, whenOpen: () => blocked },
    reader: new Reader(resources, stop.signal),
    onSent: () => undefined,
  }).run();
  const append = async (...namespaces: string[]): Promise<void> => {
    void stream.submit(packBody(namespaces.map((namespace) => ({ namespace, data: Buffer.alloc(1) }))));
    await cluster.settle();
  };
  await cluster.settle();
  const reservations = mock.method(resources.records, 'take');
  await append('/a', '/a');
  await append('/b');
  assert.deepEqual([counters, reservations.mock.callCount()], [[1, 2, 3], 0]);

  await append('/b', '/a');
  const client = new EventEmitter();
  blocked = once(client, 'reading').then(() => undefined);
  await append('/a');
  assert.deepEqual(counters, [1, 2, 3, 6]);
  blocked = undefined;
  client.emit('reading');
  await append('/a');
  assert.deepEqual(counters, [1, 2, 3, 6, 7, 8]);
  stop.abort();
  await assert.rejects(running, { code: 'CANCELLED' });
});
