import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { consecutive, LIMITS } from '../../../src/base/index.ts';
import { compileErasureSelector, compileFilter, packBody } from '../../../src/codecs/index.ts';
import { GroupFeed } from '../../../src/stream/consumers/reading/feed.ts';
import { LocalGroup } from '../../../src/stream/consumers/running/local-group.ts';
import { Subscription } from '../../../src/stream/matching/subscription.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { TestCluster } from '../../support/fakes/test-cluster.ts';
import { finished, member, type Receiver, tail } from './consumers.ts';

async function start(founders = [1]) {
  const cluster = new TestCluster({ founders, cacheBytes: 2 ** 26 });
  await cluster.elect(1);
  const stream = cluster.stream(1);
  const append = async (namespace: string, bytes = 0): Promise<void> => {
    void stream.submit(packBody([{ namespace, data: Buffer.alloc(bytes) }]));
    await cluster.settle();
  };
  const join = (name: string, glob: string, holds = false) =>
    finished(cluster, member(stream, name, { globs: [glob] }, holds));
  const follow = async (glob: string, request = {}, on = stream): Promise<Receiver> => {
    const receiver = tail(on, { packed: true, filter: { globs: [glob] }, ...request });
    await cluster.settle();
    return receiver;
  };
  return { cluster, stream, append, join, follow };
}

test('the work per commit does not grow from 10 to 1,000 consumers whose globs do not match', async () => {
  const workWith = async (consumers: number) => {
    const { cluster, stream, append, follow } = await start();
    const globOf = (at: number): string => [`/invoices/*/k${at}`, `/orders/*/k${at}`, `/**/k${at}`][at % 3] ?? '';
    const half = consecutive(0, consumers / 2);
    await finished(cluster, Promise.all(half.map((at) => member(stream, `g${at}`, { globs: [globOf(at)] }))));
    for (const at of half) tail(stream, { packed: at % 2 === 0, filter: { globs: [globOf(at)] } });
    const wanted = await follow('/orders/*/paid');
    await append('/warm-up');
    const spies = {
      recordsDecoded: mock.method(stream.matcher, 'candidatesOf'),
      recordsFetched: mock.method(stream.group, 'cachedRecordAt'),
      filtersTested: mock.method(stream.matcher, 'within'),
      consumersWoken: mock.method(Subscription.prototype, 'wake'),
      groupReads: mock.method(GroupFeed.prototype, 'read'),
      groupUpdates: mock.method(LocalGroup.prototype, 'onTurn'),
    };
    const reads = mock.method(stream.group, 'read');
    for (let order = 0; order < 20; order++) await append(`/orders/${order}/paid`);
    assert.deepEqual(wanted.counters, consecutive(2, 20));
    const counts = Object.entries({ ...spies, reads }).map(([name, spy]) => [name, spy.mock.callCount() / 20]);
    mock.restoreAll();
    return Object.fromEntries(counts);
  };
  const once = { recordsDecoded: 1, recordsFetched: 1, filtersTested: 1, consumersWoken: 1 };
  for (const consumers of [10, 1000])
    assert.deepEqual(await workWith(consumers), { ...once, groupReads: 0, groupUpdates: 0, reads: 0 });
});

test('consumers that share a filter without a literal part have it tested once', async () => {
  const { stream, append } = await start();
  const filter = compileFilter({ types: ['refunded'] });
  const matches = mock.method(filter.namespaces, 'matches');
  const onWake = mock.fn();
  for (let count = 0; count < 50; count++) {
    const next = stream.group.commitIndex + 1;
    stream.matcher.subscribe({ key: 'types', filter, next, follows: 'committed', onWake }).subscription.passed(next);
  }
  await append('/orders/1');
  assert.deepEqual([matches.mock.callCount(), onWake.mock.callCount()], [1, 0]);
});

test('the positions of sleeping consumer groups advance, in one log entry', async () => {
  const { cluster, stream, append, join } = await start();
  for (const name of ['a', 'b', 'c']) await join(name, `/${name}`);
  for (let count = 0; count < 5; count++) await append('/other');
  const { commitIndex } = stream.group;
  await cluster.advance(3 * LIMITS.groupPositionMs);
  assert.deepEqual(
    stream.state.groups.all().map(({ position }) => position),
    [5, 5, 5],
  );
  assert.equal(stream.group.commitIndex, commitIndex + 1);
});

test('a consumer group without consumers passes no event, since its next release may select it', async () => {
  const { cluster, stream, append, join } = await start();
  const worker = await join('a', '/old');
  await append('/other');
  worker.leave();
  await cluster.settle();
  await append('/new');
  await cluster.advance(3 * LIMITS.groupPositionMs);
  assert.equal(stream.state.groups.get('a')?.position, 1);

  const next = await join('a', '/old');
  for (const namespace of ['/old', '/other']) await append(namespace);
  await cluster.advance(3 * LIMITS.groupPositionMs);
  assert.deepEqual([next.counters, stream.state.groups.get('a')?.position], [[3], 4]);
});

test('retention overtakes no sleeping consumer, and a sleeping tail gets checkpoints', async () => {
  const { cluster, stream, append, join, follow } = await start();
  await finished(cluster, stream.changeSettings({ maxEvents: 20 }));
  const [worker, reader] = [await join('a', '/rare'), await follow('/rare', { checkpoints: true })];
  for (let count = 1; count <= 100; count++) {
    await append('/other');
    if (count % 10 === 0) await cluster.advance(1500);
    const known = reader.parts.findLast((part) => part.kind === 'checkpoint')?.id.counter ?? 0;
    assert.ok(2 * (count - known) <= count - stream.first.firstCounter + 1, `the checkpoint is ${known} of ${count}`);
  }
  await append('/rare');
  await cluster.advance(1500);
  assert.ok(stream.first.firstCounter > 50);
  assert.deepEqual([worker.counters, reader.counters, stream.state.groups.get('a')?.skipped], [[101], [101], 0]);
});

for (const isApplied of [true, false])
  test(`a projection gets no checkpoint after the end of its epoch (applied: ${isApplied})`, async () => {
    const { cluster, stream, append, follow } = await start([1, 2, 3]);
    const { projections, group } = stream;
    await finished(cluster, stream.changeSettings({ maxEvents: 1000 }));
    const terms = { name: 'p', filter: GROUP_SETTINGS.filter, incarnation: group.incarnation, checkpoint: '' };
    const begin = (epoch: number) => projections.change({ action: 'begin', epoch, pending: '', ...terms });
    const epoch = await finished(cluster, begin(0));
    const reader = await follow('/a', { checkpoints: true, fence: { epoch } });
    reader.onEvent = () => reader.stall();
    for (const namespace of ['/a', '/other', '/other']) await append(namespace);
    // The followers commit without the leader's disk, so the leader cannot apply the records.
    cluster.node(1).storage.held = !isApplied;
    void begin(epoch);
    await append('/selected-by-the-new-epoch');
    assert.equal(group.commitIndex - group.state.appliedIndex, isApplied ? 0 : 2);
    reader.resume();
    await cluster.settle();
    cluster.node(1).storage.release();
    await cluster.advance(100);
    assert.equal(reader.failure?.code, 'CONDITION_FAILED');
    const checkpoints = reader.parts.flatMap((part) => (part.kind === 'checkpoint' ? part.id.counter : []));
    assert.deepEqual(checkpoints, isApplied ? [] : [3]);
  });

test('a stalled tail does not get a match that was erased meanwhile', async () => {
  const { cluster, stream, append, follow } = await start();
  const reader = await follow('/a');
  reader.stall();
  for (const namespace of ['/a', '/a']) await append(namespace);
  const selector = compileErasureSelector({ ids: ['1.1'] });
  await finished(cluster, stream.eraser.erase({ selector, account: '', reason: '' }));
  reader.resume();
  await cluster.advance(100);
  assert.deepEqual(reader.counters, [2]);
});

test('a stalled tail does not get a match that retention removed meanwhile', async () => {
  const { cluster, stream, append, follow } = await start();
  await finished(cluster, stream.changeSettings({ maxEvents: 1 }));
  const reader = await follow('/a');
  reader.stall();
  for (const namespace of ['/a', '/other', '/other']) await append(namespace);
  await cluster.advance(3000);
  reader.resume();
  await cluster.advance(100);
  assert.deepEqual([reader.counters, reader.failure?.code], [[], 'POSITION_REMOVED']);
});

test('a consumer group is woken when a committed match is applied', async () => {
  const { cluster, stream, append, join } = await start([1, 2, 3]);
  const worker = await join('a', '/a');
  cluster.node(1).storage.held = true;
  await append('/a');
  assert.deepEqual([stream.group.commitIndex - stream.state.appliedIndex, worker.counters], [1, []]);
  cluster.node(1).storage.release();
  await cluster.settle();
  assert.deepEqual(worker.counters, [1]);
});

test('a stalled tail keeps a limited amount of matches, and misses none', async () => {
  const { cluster, stream, append, follow } = await start();
  const reader = await follow('/a');
  reader.stall();
  const count = Math.ceil(LIMITS.unreadMatchesBytes / 200_000) + 2;
  for (let at = 0; at < count; at++) await append('/a', 200_000);
  assert.equal(stream.matcher.memory['holders'].size, 0);
  reader.resume();
  await cluster.advance(100);
  await append('/a');
  assert.deepEqual(reader.counters, consecutive(1, count + 1));
});

test('a sleeping tail fails over if its node loses the leader, unless it is local', async () => {
  const { cluster, follow } = await start([1, 2, 3]);
  const follower = cluster.stream(3);
  const tails = [await follow('/a', {}, follower), await follow('/a', { consistency: 'local' }, follower)];
  cluster.cut(3);
  await cluster.advance(5000);
  assert.deepEqual(
    tails.map(({ failure }) => failure?.code),
    ['NO_LEADER', undefined],
  );
});

async function withFourGroups(isBusy: boolean) {
  const started = await start();
  Object.assign(started.cluster.node(1).clock, { isBusy: () => isBusy });
  const workers: Receiver[] = [];
  for (const name of ['a', 'b', 'c', 'd']) workers.push(await started.join(name, '/**', true));
  await started.append('/first');
  return { ...started, counts: () => workers.map(({ counters }) => counters.length) };
}

test('only a busy leader collects the events of several commits for its consumers', async () => {
  const idle = await withFourGroups(false);
  await idle.append('/second');
  assert.deepEqual(idle.counts(), [2, 2, 2, 2]);

  const busy = await withFourGroups(true);
  await busy.append('/second');
  await busy.append('/third');
  assert.deepEqual(busy.counts(), [1, 1, 1, 1]);
  await busy.cluster.advance(25);
  assert.deepEqual(busy.counts(), [3, 3, 3, 3]);
});

test('a commit ends a pause that is nearly over', async () => {
  const busy = await withFourGroups(true);
  await busy.append('/second');
  await busy.cluster.advance(10);
  assert.deepEqual(busy.counts(), [1, 1, 1, 1]);
  await busy.append('/third');
  assert.deepEqual(busy.counts(), [3, 3, 3, 3]);
});

test("a busy leader delays neither an ordering key's next job nor a caller that waits for a projection", async () => {
  const keyed = await withFourGroups(true);
  const reads = mock.method(GroupFeed.prototype, 'read');
  await keyed.append('/first');
  assert.equal(reads.mock.callCount(), 4);
  mock.restoreAll();

  const awaited = await withFourGroups(true);
  await awaited.append('/second');
  void awaited.stream.checkpoints.reached({ name: 'p', pending: '', checkpoint: '' }, '2');
  await awaited.cluster.settle();
  assert.deepEqual(awaited.counts(), [2, 2, 2, 2]);
});
