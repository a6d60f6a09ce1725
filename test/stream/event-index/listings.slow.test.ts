/** Listings and `latest` reads agree with a scan and stay cheap, also while the index holds erased events. */

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { CounterSet, finish, LIMITS, logIndex, seededRandom } from '../../../src/base/index.ts';
import { compileErasureSelector, packBody } from '../../../src/codecs/index.ts';
import { compileGlob, formatEventId } from '../../../src/event/index.ts';
import { Removal } from '../../../src/state-machines/stream/index.ts';
import { purgingRecord } from '../../../src/stream/erasure/purged-record.ts';
import type { Stream } from '../../../src/stream/index.ts';
import { NamespaceSearch } from '../../../src/stream/lookup/namespace-search.ts';
import { readWith } from '../../service/read-fixture.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { TestCluster } from '../../support/fakes/test-cluster.ts';
import { scaled } from '../../support/scale.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { referenceFilter } from '../../support/selection/reference-filter.ts';
import { filled, finished } from './filled-stream.ts';
import { scanAll } from './scan-model.ts';

function limit(context: TestContext, limits: Partial<Record<keyof typeof LIMITS, number>>): void {
  const original = { ...LIMITS };
  context.after(() => Object.assign(LIMITS, original));
  Object.assign(LIMITS, limits);
}

/** Hides events as an erasure does, but never purges them. */
function hide({ group }: Stream, counters: readonly number[]): void {
  const erased = Removal.NONE.with(CounterSet.of(counters)).before(logIndex(group.commitIndex + 1));
  group.redaction = () => ({ ...erased, apply: (records) => records.map((one) => finish(purgingRecord(one, erased))) });
}

const list = (stream: Stream, glob: string) =>
  Array.fromAsync(stream.namespaces({ namespaces: compileGlob(glob), after: '' }));

for (let seed = 1; seed <= scaled(2, 40); seed++)
  test(`listings and latest reads leave out exactly the hidden events (seed ${seed})`, async (context) => {
    limit(context, { latestNamespaces: 2, latestCounters: 40, skippedNamespaces: 8, listedNamespaces: 30 });
    const draws = new RandomInputs(seededRandom(seed));
    const cluster = new TestCluster({ founders: [1], cacheBytes: 1, segmentBytes: 64 * 1024 });
    await cluster.elect(1);
    const stream = cluster.stream(1);
    const event = () => ({
      namespace: draws.maybe(`/busy/${draws.below(2)}`, 0.7) ?? draws.namespace(),
      type: draws.maybe('paid'),
      data: Buffer.alloc(draws.maybe(2500, 0.15) ?? 4),
    });
    for (let record = 0; record < 300; record++) {
      trackPromise(stream.submit(packBody(Array.from({ length: draws.pick([1, 1, 2, 8]) }, event))));
      await cluster.propagateCommit();
    }
    await cluster.advance(3 * LIMITS.indexTickMs);
    const stored = await scanAll(cluster, 1);
    await list(stream, '/**');
    for (const share of [0, 0.01, 0.05, 0.5, 0.98]) {
      const hidden = stored.filter(() => draws.random() < share).map(({ id }) => id.counter);
      hide(stream, hidden);
      const all = stored.filter(({ id }) => !hidden.includes(id.counter));
      for (let round = 0; round < 12; round++) {
        const glob = draws.maybe(draws.pick(['**', '/**', '/busy/*']), 0.5) ?? draws.globFor(draws.namespace());
        const matching = all.filter(referenceFilter({ globs: [glob] }));
        const rows = new Map();
        for (const { namespace, id } of matching) {
          const { count = 0, first = id } = rows.get(namespace) ?? {};
          rows.set(namespace, { name: Buffer.from(namespace), count: count + 1, first, last: id });
        }
        const sorted = [...rows.values()].sort((left, right) => left.name.compare(right.name));
        assert.deepEqual(await Promise.all([list(stream, glob), list(stream, glob)]), [sorted, sorted], glob);

        const [after, at, before] = [1, 2, 3].map(() => draws.maybe(draws.pick(stored).id));
        const [types, backwards, count] = [draws.maybe(['paid']), draws.random() < 0.5, draws.pick([0, 1, 30])];
        const known = matching.filter(({ id }) => !at || id.counter <= at.counter);
        const expected = [...new Map(known.map((each) => [each.namespace, each])).values()]
          .filter(({ type }) => !types || type === 'paid')
          .map(({ id }) => id.counter)
          .filter((each) => (!after || each > after.counter) && (!before || each < before.counter))
          .sort((left, right) => (backwards ? right - left : left - right));
        const [startAfter = '', endAt = '', endBefore = ''] = [after, at, before].map((id) => id && formatEventId(id));
        const request = { filter: { globs: [glob], types }, backwards, limit: count, startAfter, endAt, endBefore };
        const { counters } = await readWith(stream, { latest: true, ...request });
        assert.deepEqual(counters, expected.slice(0, count || undefined), JSON.stringify(request));
      }
    }
  });

for (const [kind, bytes] of Object.entries({ copied: 20, uncopied: 200 }))
  test(`hidden events add little to a listing of long histories of ${kind} events`, async (context) => {
    limit(context, { indexLeafCacheBytes: 0 });
    const eventAt = (at: number) => ({ namespace: `/meters/${at % 5}`, data: Buffer.alloc(bytes) });
    const { cluster, stream, storage, files } = await filled(eventAt);
    await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
    const measured = async () => {
      [storage.readRequests, files.reads] = [0, 0];
      const counts = (await list(stream, '/meters/*')).map(({ count }) => count);
      return { counts, records: storage.readRequests, leaves: files.reads };
    };
    await measured();
    const before = await measured();
    hide(stream, [501, 5001, 9002]);
    const { counts, records, leaves } = await measured();
    assert.deepEqual([counts, records], [[1998, 1999, 2000, 2000, 2000], 0]);
    assert.ok(leaves <= 2 * before.leaves, `${leaves} leaves instead of ${before.leaves}`);
  });

for (const talliedNamespaces of [7, 1000])
  test(`a selective listing counts its events, ${talliedNamespaces} names at a time`, async (context) => {
    limit(context, { talliedNamespaces });
    const nameAt = (at: number) => (at % 100 === 0 ? `/orders/${at % 2500}/refunded` : `/orders/${at}/placed`);
    const { stream } = await filled((at) => ({ namespace: nameAt(at), data: Buffer.alloc(8) }));
    const rows = await list(stream, '/orders/*/refunded');
    assert.deepEqual(
      rows.map(({ name, count, first, last }) => [String(name), count, first.counter, last.counter]),
      Array.from({ length: 25 }, (_, at) => [nameAt(100 * at), 4, 100 * at + 1, 100 * at + 7501]).sort(),
    );
  });

for (const isFinished of [false, true])
  test(`a listing omits a name that is erased after it was counted, finished: ${isFinished}`, async (context) => {
    limit(context, { skippedNamespaces: 16 });
    const nameAt = (at: number) => (at % 20 === 0 ? `/orders/9${at % 100}/refunded` : `/orders/${at}/placed`);
    const erased = '/orders/9z/refunded';
    const { cluster, stream } = await filled((at) => ({ namespace: at ? nameAt(at) : erased, data: Buffer.alloc(8) }));
    const erasure = { selector: compileErasureSelector({ ids: ['1.1'] }), account: '', reason: '' };
    const { within } = NamespaceSearch.prototype;
    context.mock.method(NamespaceSearch.prototype, 'within', async function (budget: number) {
      const found = await within.call(this, budget);
      if (!stream.state.erasureIndex && (found !== undefined) === isFinished)
        await finished(cluster, stream.eraser.erase(erasure));
      return found;
    });
    const names = (await list(stream, '/orders/*/refunded')).map(({ name }) => String(name));
    assert.ok(stream.state.erasureIndex > 0, 'the listing did not search');
    assert.deepEqual(names, [100, 20, 40, 60, 80].map(nameAt).sort());
  });

test('a page of latest events does not walk the whole history of names that change often', async (context) => {
  limit(context, { latestNamespaces: 16, readChunkBytes: 4096 });
  const { stream, storage } = await filled((at) => ({ namespace: `/prices/${at % 50}`, data: Buffer.alloc(8) }));
  storage.readRequests = 0;
  assert.deepEqual((await readWith(stream, { latest: true, limit: 2 })).counters, [9951, 9952]);
  assert.ok(storage.readRequests <= 2, `${storage.readRequests} reads of the log`);
});

test('a latest read skips an event that is erased while it runs', async () => {
  const { stream } = await filled((at) => ({ namespace: `/a/${at}`, data: Buffer.alloc(4000) }), undefined, 600);
  let parts = 0;
  const { counters } = await readWith(stream, { latest: true }, [], () => {
    if (++parts === 2) hide(stream, [599]);
  });
  assert.deepEqual([counters.length, ...counters.slice(-2)], [599, 598, 600]);
});
