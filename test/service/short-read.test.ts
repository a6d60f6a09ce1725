import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.js';
import { compileQuery } from '../../src/event/index.js';
import type { ReadRequest } from '../../src/service/read/read-request.js';
import { eventsInRows, packBody } from '../../src/wire/index.js';
import { until } from '../support/until.js';
import { readWith, streamOf } from './read-fixture.js';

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

test("a read spread to a replica waits until the client's last known counter is committed there", async () => {
  const { cluster, stream, events } = await streamOf(BATCHES.slice(0, 1));
  const minCounter = events.length + 1;
  const reading = readWith(stream, { filter: { globs: ['/late'] }, spread: { minCounter } });
  await cluster.settle();
  void stream.submit(packBody([{ namespace: '/late', data: Buffer.alloc(1) }]));
  await cluster.settle();
  assert.deepEqual((await reading).counters, [minCounter]);
});
