import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, consecutive, counter, LIMITS, logIndex, term } from '../../src/base/index.ts';
import { compileErasureSelector, eventsInRows, packBody } from '../../src/codecs/index.ts';
import { type ConditionTerms, compileConditions, compileQuery, type QueryTerms } from '../../src/event/index.ts';
import { linkCommand, STREAM_KIND } from '../../src/state-machines/stream/index.ts';
import { readWith } from '../service/read-fixture.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';
import { deposit, filled } from './event-index/filled-stream.ts';

const idOf = (at: number) => ({ counter: counter(at), actor: actorId(1) });
const IDLE_MS = LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs;
const FAILED = { code: 'CONDITION_FAILED' };

async function done<Result>(cluster: TestCluster, work: Promise<Result>): Promise<Result> {
  let isSettled = false;
  void Promise.allSettled([work]).then(() => {
    isSettled = true;
  });
  await cluster.advanceUntil('the call ends', 20_000, () => isSettled);
  return await work;
}

function tag(cluster: TestCluster, counters: readonly number[], tagOf: (at: number) => string) {
  return done(cluster, cluster.stream(1).tagger.add(counters.map((at) => ({ id: idOf(at), tags: [tagOf(at)] }))));
}

async function load(cluster: TestCluster, terms: QueryTerms) {
  const stream = cluster.stream(1);
  const rows = await stream.load(compileQuery(terms), { through: stream.group.commitIndex });
  return rows && eventsInRows(rows.bytes).map(({ id, tags }) => `${id.counter} ${tags}`);
}

test('a load by an added tag reads no log, and returns the events in their order with all their tags', async () => {
  const { cluster, storage } = await filled(deposit, 64 * 1024, 1500);
  await tag(cluster, consecutive(701, 800), (at) => `user:${at % 500}`);
  await tag(cluster, consecutive(1, 800), (at) => `user:${at % 500}`);
  await tag(cluster, [507], () => 'vip');
  await cluster.advance(IDLE_MS);
  assert.deepEqual(await load(cluster, { globs: ['/accounts/506/*'] }), ['507 user:7,vip']);
  storage.readRequests = 0;
  assert.deepEqual(await load(cluster, { tags: ['user:7'] }), ['7 user:7', '507 user:7,vip', '1007 user:7']);
  assert.deepEqual(await load(cluster, { tags: ['user:7', 'vip'] }), ['507 user:7,vip']);
  assert.equal(storage.readRequests, 0);
});

test('the events of one record can be linked by more records than the state lists', async () => {
  const { cluster, stream } = await filled(() => ({ namespace: '/a', data: Buffer.alloc(600) }), 2 ** 22, 100);
  const counters = consecutive(1, LIMITS.linkExtents + 6);
  for (const at of counters) await tag(cluster, [at], () => 'late');
  await cluster.advance(IDLE_MS);
  assert.equal(stream.state.links?.extents.length, LIMITS.linkExtents);
  for (const backwards of [false, true]) {
    const read = await readWith(stream, { filter: { tags: ['late'] }, backwards });
    assert.deepEqual(read.counters, backwards ? counters.toReversed() : counters);
  }
  const events = (await readWith(stream, {})).parts.flatMap((part) => (part.kind === 'events' ? part.events : []));
  assert.equal(events.filter(({ tags }) => tags?.includes('late')).length, counters.length);
});

test('a link fails only the conditions on its tags that were read before it, also under a new leader', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  await done(cluster, cluster.stream(1).submit(batch(3)));
  const append = (leader: number, terms: Partial<ConditionTerms>) => {
    const conditions = compileConditions([{ globs: [], after: idOf(3), ...terms }]);
    return done(cluster, cluster.stream(leader).submit(batch(1), { conditions }));
  };
  const { revision: erasureGeneration } = cluster.stream(1);
  await tag(cluster, [1], () => 'a');
  await assert.rejects(append(1, { tags: ['a'], erasureGeneration }), FAILED);
  await assert.rejects(append(1, { tags: ['a'], after: undefined }), FAILED);
  await append(1, { tags: ['b'], erasureGeneration });
  await append(1, { tags: ['a'], erasureGeneration: cluster.stream(1).revision });
  // The leader remembers event 4 without this tag.
  await tag(cluster, [4], () => 'c');
  await assert.rejects(append(1, { tags: ['c'] }), FAILED);

  cluster.crash(1, 'refused');
  const find = () => [2, 3].find((actor) => cluster.stream(actor).group.isEstablishedLeader);
  await cluster.advanceUntil('another node leads', 20_000, () => find() !== undefined, 2, 3);
  const leader = find() ?? assert.fail();
  await assert.rejects(append(leader, { tags: ['a'], erasureGeneration }), FAILED);
  await done(cluster, cluster.stream(leader).tagger.add([{ id: idOf(2), tags: ['d'] }]));
  await assert.rejects(append(leader, { tags: ['a'], erasureGeneration }), FAILED);
});

test('an erasure fails a condition that was read after a link, and a link that was prepared before it', async () => {
  const { cluster, stream } = await filled(deposit, 64 * 1024, 100);
  await tag(cluster, [1, 2], () => 'a');
  const [{ revision: erasureGeneration }, basis] = [stream, stream.state.revisionIndex];
  const selector = compileErasureSelector({ ids: ['1.1'] });
  await done(cluster, stream.eraser.erase({ selector, account: '', reason: '' }));
  const conditions = compileConditions([{ globs: [], tags: ['a'], after: idOf(2), erasureGeneration }]);
  await assert.rejects(done(cluster, stream.submit(packBody([deposit(0)]), { conditions })), {
    reason: 'EVENTS_ERASED',
  });
  const decide = (index: number) =>
    STREAM_KIND.admission(term(1)).decide(
      linkCommand(actorId(1), { basis: logIndex(index), newTags: [], payload: Buffer.of() }),
      stream.state,
    ).kind;
  assert.deepEqual([decide(basis), decide(stream.state.revisionIndex)], ['refuse', 'append']);
  assert.deepEqual(await tag(cluster, [1, 2], () => 'b'), { tagged: 1, missing: 1 });
  assert.deepEqual(await load(cluster, { tags: ['a'] }), ['2 a,b']);
});
