/** A job matches its consumer group's filter only through a tag that was added later. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RaftGroup } from '../../../src/raft-group/index.ts';
import { Tagger } from '../../../src/stream/added-tags/tagger.ts';
import { gate, reaches, startWorker } from '../../cluster/workers/jobs.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { ATTIC, hotel, untagged } from './bookings.ts';

const VIP = { ...untagged('attic'), tags: ['vip'] };
const TAGGED = { ...untagged('attic', 'tagged'), ...ATTIC };
const ALL = { glob: '/bookings/**' };

/** Acknowledges jobs up to the one with an id, and returns the ids. */
async function workThrough(group, lastId) {
  const ids = [];
  for await (const delivery of group.deliveries()) {
    ids.push(delivery.event.id);
    await delivery.acknowledge();
    if (delivery.event.id === lastId) break;
  }
  return ids;
}

const stateOf = (group, id) =>
  group.job(id).then(
    ({ state }) => state,
    ({ code }) => code,
  );

const WIDER = { 'no tag': ALL, 'another tag': { tags: ['vip'] }, 'both tags': { anyOf: [ATTIC, { tags: ['vip'] }] } };

for (const [name, filter] of Object.entries(WIDER))
  test(`only the events that did not run are missed under a new filter with ${name}`, async () => {
    await using cluster = await startTestCluster({ nodes: 1 });
    const { client } = cluster;
    const group = client.group('attic', ATTIC);
    await group.create();
    const [ran, before, after] = [await client.produce(VIP), await client.produce(VIP), await client.produce(VIP)];
    const last = await client.produce(TAGGED);
    await client.addTags([{ id: ran.id, ...ATTIC }]);
    assert.deepEqual(await workThrough(group, last.id), [ran.id, last.id]);
    await client.addTags([{ id: before.id, ...ATTIC }]);
    await client.group('attic', filter).setFilter();
    await client.addTags([{ id: after.id, ...ATTIC }]);
    const changed = client.group('attic');
    assert.equal((await changed.info()).missed, 2);
    assert.deepEqual([await stateOf(changed, ran.id), await stateOf(changed, before.id)], ['finished', 'missed']);
    await changed.replayMissed();
    assert.deepEqual(await workThrough(changed, after.id), [before.id, after.id]);
    assert.equal(await stateOf(changed, before.id), 'finished');
  });

test('a repaired due copy that ran is not missed under a wider filter, also after a failover', async () => {
  await using cluster = await startTestCluster({ nodes: 3 });
  const [{ client }, app] = [cluster, hotel(cluster.connect())];
  await app.store.migrate();
  const group = client.group('attic', ATTIC);
  await group.create();
  const { id } = await client.produce({ ...untagged('attic'), delayMs: 5000 });
  await cluster.advanceTime(10_000);
  await until('it is due', async () => (await client.scheduledState(id)) !== 'pending');
  const hall = await client.produce(untagged('hall'));
  const last = await client.produce(TAGGED);
  await app.room('cellar').read();
  await workThrough(group, last.id);
  await client.group('attic', ALL).setFilter();
  await cluster.kill(cluster.leader());
  const changed = client.group('attic');
  assert.equal(await changed.replayMissed(), 1);
  assert.deepEqual(await workThrough(changed, hall.id), [hall.id]);
  assert.equal(await stateOf(changed, id), 'finished');
});

test('a job is finished in each consumer group that ran it, although another had passed it', async () => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const [ahead, behind, fresh] = ['ahead', 'behind', 'fresh'].map((name) => client.group(name, ATTIC));
  await Promise.all([ahead.create(), behind.create()]);
  const passed = await client.produce(VIP);
  await workThrough(ahead, (await client.produce(TAGGED)).id);
  const { id } = await client.produce(VIP);
  await hotel(cluster.connect()).store.migrate({ accept: ['TAG_IN_USE'] });
  for (const group of [ahead, behind, fresh]) {
    await workThrough(group, id);
    await group.waitFor(id);
    assert.equal(await stateOf(group, passed.id), group === ahead ? 'NOT_FOUND' : 'finished');
  }
  await ahead.reset('beginning');
  await workThrough(ahead, id);
  await ahead.waitFor(passed.id);
});

test('an event that an idle worker passed is not finished once it gets the tag', async () => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const [group, stop] = [client.group('attic', ATTIC), new AbortController()];
  await group.create();
  const running = group.run(() => undefined, { signal: stop.signal });
  await using _ = { [Symbol.asyncDispose]: () => Promise.try(() => stop.abort()).then(() => running) };
  await group.waitFor((await client.produce(TAGGED)).id);
  const { id } = await client.produce(VIP);
  await client.addTags([{ id, ...ATTIC }]);
  await group.waitFor((await client.produce(TAGGED)).id);
  assert.equal(await stateOf(group, id), 'NOT_FOUND');
});

/** Tags an event, and starts `meanwhile` when the link has listed the consumer groups but is not yet proposed. */
async function addSlowLink(context, cluster, id, meanwhile) {
  const [listed, released] = [gate(), gate()];
  const { execute } = RaftGroup.prototype;
  context.mock.method(RaftGroup.prototype, 'execute', async function (command) {
    if (command.kind === 'tag-links') {
      listed.open();
      await released.opened;
    }
    return await execute.call(this, command);
  });
  const adding = cluster.client.addTags([{ id, ...ATTIC }]);
  await listed.opened;
  const racing = meanwhile();
  await cluster.advanceTime(2000);
  released.open();
  return (await Promise.all([racing, adding]))[0];
}

test('a worker that starts while an event gets its tag runs that event', async (context) => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const group = client.group('attic', ATTIC);
  const [{ id }, last] = [await client.produce(VIP), await client.produce(TAGGED)];
  assert.deepEqual(await addSlowLink(context, cluster, id, () => workThrough(group, last.id)), [id, last.id]);
});

test('a passed event is missed if the filter changes while the event gets its tag', async (context) => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const { id } = await client.produce(untagged('attic'));
  await workThrough(client.group('attic', { tags: ['vip'] }), (await client.produce(VIP)).id);
  await addSlowLink(context, cluster, id, () => client.group('attic', ATTIC).setFilter());
  assert.equal(await stateOf(client.group('attic'), id), 'missed');
});

test('a replayed job with an added tag keeps running through a failover', async () => {
  await using cluster = await startTestCluster({ nodes: 3 });
  const { client } = cluster;
  const { id } = await client.produce(untagged('attic'));
  await workThrough(client.group('attic', ATTIC), (await client.produce(TAGGED)).id);
  await client.addTags([{ id, ...ATTIC }]);
  await client.group('attic', WIDER['both tags']).setFilter();
  const group = client.group('attic');
  assert.equal(await group.replayMissed(), 1);
  const { opened, open } = gate();
  const signals = [];
  const handler = async ({ signal }) => {
    signals.push(signal);
    await opened;
  };
  const stop = startWorker(group, handler, { concurrency: 2, maxRunMs: 20 * 60_000 });
  await until('the job runs', () => signals.length > 0);
  await cluster.kill(cluster.leader());
  await reaches(group, { inFlight: 1 });
  const interrupted = signals.map(({ aborted }) => aborted);
  open();
  await group.waitFor(id);
  await stop();
  assert.deepEqual([interrupted, signals.length], [[false], 1]);
});

/** Writes the link as it was written before cluster version 10. */
async function addOldLink(context, client, id) {
  const old = context.mock.method(Tagger.prototype, 'passersOf', () => ['anybody', []]);
  await client.addTags([{ id, ...ATTIC }]);
  old.mock.restore();
}

test('a job with a link of 0.8.0 is finished in a new consumer group, and after a reset', async (context) => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const [earlier, fresh] = [client.group('earlier', ATTIC), client.group('fresh', ATTIC)];
  await earlier.create();
  const { id } = await client.produce(VIP);
  await workThrough(earlier, (await client.produce(TAGGED)).id);
  await addOldLink(context, client, id);
  assert.equal(await stateOf(earlier, id), 'NOT_FOUND');
  await earlier.reset('beginning');
  for (const group of [earlier, fresh]) {
    await workThrough(group, id);
    await group.waitFor(id);
  }
});

test('only a link of 0.8.0 to a scheduled event refuses a new consumer group', async (context) => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const schedule = async () => (await client.produce({ ...VIP, delayMs: 3_600_000 })).id;
  const [first, second] = [await schedule(), await schedule()];
  await client.group('passed', { ...ATTIC, start: 'end' }).create();
  await client.addTags([{ id: first, ...ATTIC }]);
  await client.group('accepted', ATTIC).create();
  await addOldLink(context, client, second);
  const refusal = { code: 'INVALID_ARGUMENT', message: /would skip some events that got a tag later/ };
  await assert.rejects(client.group('refused', ATTIC).create(), refusal);
});

test('a job that ran under an earlier filter stays finished when it gets the tag of the new one', async () => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const { client } = cluster;
  const { id } = await client.produce(VIP);
  await workThrough(client.group('attic', ALL), id);
  await client.group('attic', { ...ALL, ...ATTIC }).setFilter();
  await client.addTags([{ id, ...ATTIC }]);
  await client.group('attic').waitFor(id);
});

test('a job behind an untagged event has that as its reason, until the event gets its tag', async () => {
  await using cluster = await startTestCluster({ nodes: 1 });
  const [{ client }, app] = [cluster, hotel(cluster.connect())];
  await app.store.migrate();
  const group = client.group('attic', ATTIC);
  await group.create();
  const first = await client.produce(untagged('attic'));
  const last = await client.produce(TAGGED);
  const working = workThrough(group, last.id);
  await until('the reason is reported', async () => (await group.job(last.id)).reason === 'untagged');
  await app.room('cellar').read();
  assert.deepEqual(await working, [first.id, last.id]);
});
