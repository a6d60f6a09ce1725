import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, present, seededRandom } from '../../../src/base/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { Ordering } from '../../../src/event/index.ts';
import type { GroupSettings } from '../../../src/state-machines/stream/index.ts';
import type { Delivery } from '../../../src/stream/index.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { scaled } from '../../support/scale.ts';
import { jobs, type TestConsumer, TestGroup } from './test-group.ts';

const BY_ORDER = { orderBy: [{ namespace: '/orders/{id}' }] };
const BY_TAG = { orderBy: [{ tag: 'order:' }] };

function counters({ inbox }: TestConsumer): number[] {
  return inbox.map(({ event }) => event.id.counter);
}

function take({ inbox }: TestConsumer, counter: number): number {
  const at = inbox.findIndex(({ event }) => event.id.counter === counter);
  assert.ok(at >= 0, `event ${counter} was delivered`);
  return present(inbox.splice(at, 1)[0], 'it is in the inbox').id;
}

/** Appends events of the form `/orders/ID/KIND`, tagged with their order. */
async function appendOrders(group: TestGroup, namespaces: readonly string[], bytes = 0): Promise<void> {
  const data = new Uint8Array(bytes);
  const events = namespaces.map((namespace) => ({ namespace, data, tags: [`order:${namespace.split('/')[2]}`] }));
  await group.run(group.stream.submit(packBody(events)));
}

for (const [name, settings] of Object.entries({ template: BY_ORDER, tag: BY_TAG })) {
  test(`a ${name} keeps the order of an entity while others run`, async () => {
    const group = await TestGroup.create(settings);
    await appendOrders(group, ['/orders/7/placed', '/orders/7/cancelled', '/orders/70/placed']);
    const consumer = await group.join();
    assert.deepEqual(counters(consumer), [1, 3]);
    await group.settle(consumer, { refused: [{ id: take(consumer, 1) }] });
    assert.deepEqual(counters(consumer), [3]);
    await group.cluster.advance(1100);
    await group.settle(consumer, { acknowledged: [take(consumer, 1)] });
    assert.deepEqual(counters(consumer), [3, 2]);
  });

  test(`the backlog of a stuck ${name} key stays in the log, and keeps its order across a failover`, async () => {
    const group = await TestGroup.create(settings);
    group.stream.consumers['options'].budget.groupMemory.changed(LIMITS.groupsBytes);
    const stuck = Array.from({ length: 200 }, (_, at) => `/orders/7/${at % 2 === 0 ? 'placed' : 'paid'}`);
    await appendOrders(group, [...stuck, '/orders/70/placed'], 2000);
    const isStuck = ({ event }: Delivery): boolean => event.namespace.startsWith('/orders/7/');
    assert.deepEqual(await group.work(await group.join(), isStuck, 60_000), [201]);
    assert.equal(group.state.deferred?.length, 1);
    assert.equal((await group.stats()).backlog, 200);
    await group.failOver();
    const consumer = await group.join();
    await group.cluster.advance(60_000);
    assert.deepEqual(
      await group.work(consumer),
      stuck.map((_, at) => at + 1),
    );
    assert.equal(group.state.deferred, undefined);
  });
}

test("a new leader keeps a deferred key's cursor until it has read past all settled ranges", async () => {
  const group = await TestGroup.create({ ackTimeoutMs: 3_600_000 });
  const useMemory = (bytes: number): void => group.stream.consumers['options'].budget.groupMemory.changed(bytes);
  useMemory(LIMITS.groupsBytes);
  await group.append(new Array(30).fill('/stuck'), 8000);
  const consumer = await group.join();
  await group.cluster.advance(1000);
  assert.equal(group.state.deferred?.length, 1);
  useMemory(-LIMITS.groupsBytes);
  // Put more events before the key's last event than one log read returns.
  await group.append([...jobs(40), '/stuck', '/last'], 8000);
  for (const counter of [72, ...Array.from({ length: 30 }, (_, at) => at + 1)])
    await group.settle(consumer, { acknowledged: [take(consumer, counter)] });
  await group.failOver();
  useMemory(LIMITS.groupsBytes);
  assert.ok((await group.work(await group.join())).includes(71), 'the last event of the key is delivered');
  assert.deepEqual([group.state.acknowledged, group.state.deferred], [72, undefined]);
});

test('events in flight keep their leases when the order changes, and block their new key', async () => {
  const group = await TestGroup.create();
  await appendOrders(group, ['/orders/7/placed', '/orders/7/paid', '/orders/7/placed', '/orders/8/placed']);
  const consumer = await group.join();
  await group.update(BY_ORDER);
  await appendOrders(group, ['/orders/7/shipped', '/orders/9/placed']);
  assert.deepEqual(counters(consumer), [1, 2, 4, 6]);
  await group.settle(consumer, { refused: [{ id: take(consumer, 1), retryMs: 0 }] });
  assert.deepEqual(counters(consumer), [2, 4, 6], 'the retry waits for the other event of its order');
  await group.settle(consumer, { acknowledged: [take(consumer, 2)] });
  assert.equal(consumer.inbox.at(-1)?.attempt, 2);
  assert.deepEqual(await group.work(consumer), [4, 6, 1, 3, 5]);
  assert.deepEqual([group.state.position, group.state.acknowledged], [6, 6]);
});

test('widening the filter delivers newly matching events that precede an in-flight event', async () => {
  const filter = (...globs: string[]) => ({ filter: { ...GROUP_SETTINGS.filter, globs } });
  const group = await TestGroup.create(filter('/a'));
  await group.append(['/a', '/b', '/a']);
  const consumer = await group.join();
  await group.update(filter('/a', '/b'));
  assert.deepEqual(await group.work(consumer), [1, 2, 3]);
});

test('a declined event uses no attempt, blocks its key, and goes to a consumer that joins later', async () => {
  const group = await TestGroup.create({ ...BY_ORDER, maxDeliveries: 1 });
  await appendOrders(group, ['/orders/7/refunded', '/orders/7/closed', '/orders/8/placed']);
  const old = await group.join();
  await group.settle(old, { refused: [{ id: take(old, 1), isReleased: true, isDeclined: true }] });
  assert.deepEqual(await group.work(old), [3]);
  assert.equal((await group.stats()).declined, 1);
  const newer = await group.join();
  assert.deepEqual(
    newer.inbox.map(({ event, attempt }) => [event.id.counter, attempt]),
    [[1, 1]],
  );
  assert.deepEqual([(await group.stats()).declined, group.state.redelivered], [0, 0]);
});

const ORDERS: readonly Partial<GroupSettings>[] = [{}, BY_ORDER, BY_TAG, { order: 'all' }, { order: 'none' }];

function keyOf({ order, orderBy }: GroupSettings, { event }: Delivery): string {
  return order === 'namespace' ? new Ordering(orderBy).keyOf(event) : order === 'all' ? '' : String(event.id.counter);
}

for (let seed = 1; seed <= scaled(6, 300); seed++)
  test(`random order changes cause no lost, repeated or overlapping deliveries (seed ${seed})`, async () => {
    const random = seededRandom(seed);
    const below = (count: number): number => Math.floor(random() * count);
    const group = await TestGroup.create({ ackTimeoutMs: 3_600_000, maxDeliveries: 1000 });
    const limitMemory = (): void => group.stream.consumers['options'].budget.groupMemory.changed(LIMITS.groupsBytes);
    limitMemory();
    let consumer = await group.join();
    let held: Delivery[] = [];
    let appended = 0;
    const done = new Set<number>();
    const receive = (): void => {
      for (const delivery of consumer.inbox.splice(0)) {
        const { settings, deferred } = group.state;
        const { counter } = delivery.event.id;
        assert.ok(!done.has(counter), `event ${counter} was settled`);
        const rival = held.find((each) => keyOf(settings, each) === keyOf(settings, delivery));
        assert.equal(rival?.event.id.counter, undefined, `event ${counter} overlaps, with cursors ${deferred}`);
        held.push(delivery);
      }
    };
    for (let step = 0; step < 120; step++) {
      const drawn = random();
      if (drawn < 0.15) {
        const namespaces = Array.from({ length: 1 + below(12) }, () => `/orders/${below(3)}/${below(2)}`);
        await appendOrders(group, namespaces, 8000);
        appended += namespaces.length;
      } else if (drawn < 0.3) {
        const changes = { order: 'namespace', orderBy: undefined, ...ORDERS[below(ORDERS.length)] } as const;
        await group.update(changes);
      } else if (drawn < 0.32) {
        await group.failOver();
        limitMemory();
        [consumer, held] = [await group.join(), []];
      } else if (drawn < 0.4 || held.length === 0) await group.cluster.advance(200);
      else {
        const { id, event } = present(held.splice(below(held.length), 1)[0], 'an event is held');
        if (drawn < 0.55) await group.settle(consumer, { refused: [{ id, retryMs: below(300) }] });
        else {
          done.add(event.id.counter);
          await group.settle(consumer, drawn < 0.6 ? { refused: [{ id, parkedFor: 'x' }] } : { acknowledged: [id] });
        }
      }
      receive();
    }
    consumer.inbox.push(...held);
    const rest = await group.work(consumer);
    assert.equal(new Set([...done, ...rest]).size, done.size + rest.length);
    assert.equal(done.size + rest.length, appended);
    assert.equal(group.state.acknowledged + group.state.parked, appended);
    await group.cluster.advance(2000);
    assert.equal((await group.stats()).lag, 0);
  });
