import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { LIMITS } from '../../src/base/index.ts';
import { compileErasureSelector, eventsInRows, packBody } from '../../src/codecs/index.ts';
import { compileQuery } from '../../src/event/index.ts';
import type { ReadPart, ReadRequest } from '../../src/service/read/read-request.ts';
import { filled } from '../stream/event-index/filled-stream.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';
import { until } from '../support/until.ts';
import { readWith, streamOf } from './read-fixture.ts';

const FILTER = { subtrees: ['/a/1'] };
const BATCHES = Array.from({ length: 40 }, () => ({
  namespaces: ['/a/1/x', '/a/10', '/a/1', '/b'],
  movesMs: 1,
  joins: false,
}));

test('a small read returns the stored rows, or the same events in the form that the reader accepts', async () => {
  const { cluster, stream, events } = await streamOf(BATCHES);
  await until('the index has caught up', () =>
    stream.load(compileQuery(FILTER), { through: stream.group.commitIndex }),
  );
  const expected = events.filter(({ namespace }) => /^\/a\/1(\/|$)/.test(namespace)).map(({ counter }) => counter);
  const read = (request: Partial<ReadRequest>) => readWith(stream, { filter: FILTER, ...request });
  const rowsOf = async (request: Partial<ReadRequest>): Promise<number[]> => {
    const [, part, ...others] = (await read({ rows: true, ...request })).parts;
    assert.ok(part?.kind === 'rows' && others.length === 0, `got ${part?.kind}`);
    return eventsInRows(part.rows).map(({ id }) => id.counter);
  };
  assert.deepEqual(await rowsOf({}), expected);
  assert.deepEqual(await rowsOf({ startAfter: '3.1' }), expected.slice(2));
  assert.deepEqual(await rowsOf({ startAt: '3.1', limit: 70 }), expected.slice(1, 71));
  for (const [packed, kind] of [
    [true, 'gathered'],
    [false, 'events'],
  ] as const) {
    const { counters, parts } = await read({ packed });
    assert.deepEqual([counters, parts.map((part) => part.kind)], [expected, ['started', kind]]);
  }
  assert.equal((await read({ filter: { subtrees: ['/missing'] }, rows: true })).parts.length, 1);
  await assert.rejects(read({ startAfter: '3.2' }), { code: 'POSITION_MISMATCH' });

  const large = { namespace: '/a/1', data: Buffer.alloc(LIMITS.readResponseBytes) };
  void stream.submit(packBody([large]));
  await cluster.settle();
  assert.deepEqual((await read({ rows: true })).counters, [...expected, events.length + 1]);
});

test('a result that is too large for a load is also sent as rows, within the bounds of the read', async () => {
  const data = Buffer.alloc(400);
  const eventAt = (at: number) => ({ namespace: `/orders/${at}/${at % 25 === 0 ? 'refunded' : 'paid'}`, data });
  const { stream } = await filled(eventAt, 2 ** 22, 15_000);
  const all = Array.from({ length: 600 }, (_, at) => 25 * at + 1);
  const filter = { globs: ['/orders/*/refunded'] };
  const requests: [Partial<ReadRequest>, number[]][] = [
    [{}, all],
    [{ limit: 450 }, all.slice(0, 450)],
    [{ startAfter: '26.1', endBefore: '14976.1' }, all.slice(2, -1)],
    [{ last: 3 }, all.slice(-3)],
  ];
  for (const [request, expected] of requests) {
    const { counters, parts } = await readWith(stream, { filter, rows: true, packed: true, ...request });
    assert.deepEqual(counters, expected);
    for (const part of parts.slice(1))
      assert.ok(part.kind === 'rows' && part.rows.byteLength < 1.1 * LIMITS.readResponseBytes, part.kind);
  }
  // The rows that wait for a stalled reader are dropped and read again.
  let checks = 0;
  const whenOpen = () => (++checks === 2 ? sleep(2 * LIMITS.readStallMs) : undefined);
  assert.deepEqual((await readWith(stream, { filter, rows: true }, [], undefined, undefined, whenOpen)).counters, all);
  assert.ok(checks > 2);
});

test("a read spread to a replica waits until the client's last known counter is committed there", async () => {
  const { cluster, stream, events } = await streamOf(BATCHES.slice(0, 1));
  const minCounter = events.length + 1;
  const reading = readWith(stream, { filter: { globs: ['/late'] }, spread: { minCounter } });
  await cluster.settle();
  void stream.submit(packBody([{ namespace: '/late', data: Buffer.alloc(1) }]));
  await cluster.settle();
  assert.deepEqual((await reading).counters, [minCounter]);
});

const CHANGES_DURING_CONFIRMATION = {
  'no change': [1, 3],
  'an append': [1, 3, 5],
  'an erasure': [3],
};

for (const [change, expected] of Object.entries(CHANGES_DURING_CONFIRMATION))
  test(`a load is correct after ${change} during the confirmation of its end`, async ({ mock }) => {
    const { cluster, stream } = await streamOf(BATCHES.slice(0, 1));
    const { group } = stream;
    const majority = new EventEmitter();
    mock.method(group, 'confirmReadIndex', async () => (await once(majority, 'confirmed'))[0], { times: 1 });
    const parts: ReadPart[] = [];
    const reading = readWith(stream, { filter: FILTER, consistency: 'confirmed' }, parts);
    await cluster.settle();
    assert.deepEqual(parts, []);

    if (change === 'an append') void stream.submit(packBody([{ namespace: '/a/1', data: Buffer.alloc(1) }]));
    await cluster.settle();
    const { commitIndex } = group;
    if (change === 'an erasure') {
      const selector = compileErasureSelector({ ids: ['1.1'] });
      await Promise.all([stream.eraser.erase({ selector, account: '', reason: '' }), cluster.advance(100)]);
    }
    majority.emit('confirmed', commitIndex);
    assert.deepEqual((await reading).counters, expected);
  });

test('a load after each small append sees it, and reads only that record', async ({ mock }) => {
  const cluster = new TestCluster({ founders: [1], cacheBytes: 2 ** 20, segmentBytes: 2 ** 20 });
  await cluster.elect(1);
  const stream = cluster.stream(1);
  await readWith(stream, { filter: FILTER });
  const read = mock.method(stream.group, 'read');
  const expected = new Map<string, number[]>();
  // Enough keys to move the memory table's newest entries into a sorted group twice.
  for (let counter = 1; counter < 300; counter++) {
    const root = `/c/${(counter * 7) % 11}`;
    expected.set(root, [...(expected.get(root) ?? []), counter]);
    void stream.submit(packBody([{ namespace: `${root}/${counter % 2}`, data: Buffer.alloc(1) }]));
    await cluster.settle();
    assert.deepEqual((await readWith(stream, { filter: { subtrees: [root] } })).counters, expected.get(root));
  }
  for (const {
    arguments: [from, to],
  } of read.mock.calls)
    assert.equal(from, to);
});
