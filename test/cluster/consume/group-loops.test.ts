/** A loop over the events of a group: what becomes of an event shows by how the loop goes on. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ConsumerGroup, FlotillaClient } from '../../../src/client/index.js';
import { withTestCluster } from '../../support/in-memory.js';
import { until } from '../../support/until.js';

/** A group that has so many events before it, one a namespace. */
async function groupOf(client: FlotillaClient, count: number): Promise<ConsumerGroup> {
  await client.append(Array.from({ length: count }, (_, n) => ({ namespace: `/jobs/${n}`, data: String(n) })));
  // No test outlasts this timeout, so it is never the cause of a redelivery.
  return client.group('jobs', { glob: '/jobs/*', ackTimeoutMs: 3_600_000, backoffMs: 20 });
}

const acknowledged = async (group: ConsumerGroup): Promise<number> => (await group.info()).acknowledged;

test(
  'an event is done when the loop asks for the next one; the signal ends the loop there',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 50);
    const seen: string[] = [];
    const stop = new AbortController();
    for await (const { event } of group.deliveries({ signal: stop.signal })) {
      if (seen.push(event.text()) === 50) stop.abort();
    }
    assert.deepEqual(
      seen,
      Array.from({ length: 50 }, (_, n) => String(n)),
    );
    // The consumer has its own connection, so a call on another one can overtake its departure.
    await until('the consumer has left', async () => (await group.info()).members.length === 0);
    const { inFlight, members, lag } = await group.info();
    assert.deepEqual(
      { acknowledged: await acknowledged(group), inFlight, members, lag },
      {
        acknowledged: 50,
        inFlight: 0,
        members: [],
        lag: 0,
      },
    );
  }),
);

test(
  'a loop that is left by break gives its event back, and the one that waited behind it',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 3);
    for await (const { event } of group) {
      assert.equal(event.text(), '0');
      break;
    }
    assert.equal(await acknowledged(group), 0);
    const again = new Map<string, number>();
    for await (const { event, attempt } of group) if (again.set(event.text(), attempt).size === 3) break;
    assert.equal(again.get('0'), 2);
    assert.equal(await acknowledged(group), 2, 'the last one was left');
  }),
);

test(
  'what was answered for before the loop is left stays so, also where an error ends it',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 3);
    for await (const delivery of group) {
      await delivery.acknowledge();
      break;
    }
    const failure = new Error('not now');
    await assert.rejects(async () => {
      for await (const delivery of group) {
        if (delivery.event.text() === '2') throw failure;
        await delivery.respond([{ namespace: '/done', data: delivery.event.data }]);
      }
    }, failure);
    assert.equal(await acknowledged(group), 2);
    const [last] = (await client.readBatches({ glob: '/done' }).next()).value ?? [];
    assert.equal(last?.text(), '1');
  }),
);

test(
  'a loop that waits for an event can be left, and ends with its group',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 1);
    const loop = group.deliveries();
    assert.equal((await loop.next()).value?.event.text(), '0');
    const waiting = loop.next();
    await until('the first is done', async () => (await acknowledged(group)) === 1);
    await loop.return();
    assert.deepEqual(await waiting, { done: true, value: undefined });

    const other = group.deliveries();
    const next = assert.rejects(other.next(), { code: 'NOT_FOUND' });
    await until('it is a member', async () => (await group.info()).members.length === 1);
    await group.delete();
    await next;
    await assert.rejects(group.deliveries({ prefetch: -1 }).next(), /^FlotillaError: prefetch: -1/);
  }),
);

test(
  'an answer that was refused settles nothing: the event comes again after its pause',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 1);
    const attempts: number[] = [];
    for await (const delivery of group.deliveries()) {
      attempts.push(delivery.attempt);
      const answer = delivery.respond([{ namespace: '/done' }], { expectNone: '/jobs/*' });
      await assert.rejects(answer, { code: 'CONDITION_FAILED' });
      if (attempts.length === 1) await delivery.retry();
      else break;
    }
    assert.deepEqual(attempts, [1, 2]);
  }),
);

test(
  'the process warns of the first failure of a handler that nobody else hears of',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 2);
    const warnings: Error[] = [];
    const warned = (warning: Error): void => void warnings.push(warning);
    process.on('warning', warned);
    const stop = new AbortController();
    let calls = 0;
    await group.run(
      () => {
        if (++calls === 5) stop.abort();
        throw new Error('a mistake');
      },
      { signal: stop.signal },
    );
    process.off('warning', warned);
    assert.deepEqual(
      warnings.map(({ name }) => name),
      ['FlotillaWarning'],
    );
    assert.match(String(Reflect.get(warnings[0] ?? {}, 'detail')), /^Error: a mistake/);
  }),
);

test(
  'what onFailure throws ends the member with just that, and its event comes again',
  withTestCluster({}, async ({ client }) => {
    const group = await groupOf(client, 1);
    await assert.rejects(group.run('no function' as unknown as () => void), { code: 'INVALID_ARGUMENT' });
    const mistake = new RangeError('mine');
    const fail = (): never => {
      throw mistake;
    };
    await assert.rejects(group.run(fail, { onFailure: fail }), (error) => error === mistake);
    for await (const { attempt } of group) {
      // It may have come to the member once more before that had left.
      assert.ok(attempt > 1);
      break;
    }
  }),
);

test(
  'a group that retention has overtaken counts what it skipped, and a reset reaches the member that works',
  withTestCluster({}, async ({ client }) => {
    const group = client.group('slow');
    await group.create();
    for (let at = 1; at <= 20; at++) await client.produce({ namespace: '/a', data: String(at) });
    await client.setStream({ maxEvents: 3 });
    await until('the others are given up', async () => (await client.stream()).events === 3);
    const stop = new AbortController();
    const seen: string[] = [];
    const member = group.run(({ event }) => seen.push(event.text()), { signal: stop.signal });
    await until('the group is done', async () => (await group.info()).lag === 0);
    assert.deepEqual([seen, (await group.info()).skipped], [['18', '19', '20'], 17]);
    await group.reset({ after: '18.1' });
    await until('the group is done again', async () => (await group.info()).lag === 0);
    stop.abort();
    await member;
    assert.deepEqual(seen.slice(3), ['19', '20']);
  }),
);

test(
  'a handler that ends its member at once has its event acknowledged',
  withTestCluster({}, async ({ client }) => {
    await client.produce({ namespace: '/a' });
    const stop = new AbortController();
    await client.group('once').run(() => stop.abort(), { signal: stop.signal });
    assert.equal((await client.group('once').info()).acknowledged, 1);
  }),
);
