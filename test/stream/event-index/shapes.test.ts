import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, seededRandom } from '../../../src/base/index.ts';
import { eventsInRows } from '../../../src/codecs/index.ts';
import { compileQuery, type NewEvent } from '../../../src/event/index.ts';
import { Shapes, shapeOfGlob } from '../../../src/stream/event-index/keys/shapes.ts';
import { readWith } from '../../service/read-fixture.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { referenceFilter } from '../../support/selection/reference-filter.ts';
import { append, filled } from './filled-stream.ts';

const IDLE_MS = LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs;
const PRICES = { globs: ['/products/*/priced'], tags: ['product:0'] };

/** Each product has one price, and product 0 has all the orders. */
function eventAt(at: number): NewEvent {
  const [type, product] = at % 5 === 0 ? ['priced', at] : ['ordered', 0];
  return { namespace: `/products/${product}/${type}`, type, tags: [`product:${product}`], data: Buffer.alloc(20) };
}

test("a load by tag and glob does not read the tag's events of other types", async () => {
  const { cluster, stream, storage } = await filled(eventAt, 64 * 1024, 3000);
  for (const terms of [PRICES, { anyOf: [{ templates: PRICES.globs, tags: PRICES.tags }] }]) {
    await readWith(stream, { filter: { tags: ['opens the index'] } });
    storage.readRequests = 0;
    const rows = await stream.load(compileQuery(terms), { through: stream.group.commitIndex });
    assert.deepEqual([rows && eventsInRows(rows.bytes).map(({ id }) => id.counter), storage.readRequests], [[1], 0]);
    await cluster.advance(IDLE_MS);
  }
});

test('a run that was partly written without shapes skips nothing', async (context) => {
  const writing = context.mock.method(Shapes.prototype, 'write', () => undefined);
  const mistyped = (at: number) => (at === 0 ? { ...eventAt(0), type: 'ordered' } : eventAt(at));
  const { cluster, stream } = await filled(mistyped, 16 * 1024, 500);
  await cluster.advance(IDLE_MS);
  writing.mock.restore();
  await append(cluster, (at) => eventAt(500 + at), 1500);
  await cluster.advance(IDLE_MS);
  assert.deepEqual((await readWith(stream, { filter: PRICES })).counters, [1]);
});

test('shapes never rule out a glob that matches', () => {
  const draws = new RandomInputs(seededRandom(1));
  let excluded = 0;
  for (let round = 0; round < 5000; round++) {
    const names = [draws.namespace(), draws.namespace()];
    const glob = draws.globFor(draws.pick([...names, draws.namespace(), draws.namespace()]));
    const shapes = new Shapes();
    for (const name of names) shapes.add('type', name);
    if (shapes.mayMatch('type', [shapeOfGlob(glob)])) continue;
    excluded++;
    assert.deepEqual(names.map((namespace) => ({ namespace })).filter(referenceFilter({ globs: [glob] })), [], glob);
  }
  assert.ok(excluded > 1000, `${excluded} globs were excluded`);
});
