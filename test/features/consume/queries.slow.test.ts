import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Event, EventInput, FilterOptions } from '../../../src/client/index.ts';
import { firstBatchId, idAt, ordinalOf } from '../../support/ids.ts';
import { textsOf, withTestCluster } from '../../support/in-memory.ts';
import { start } from '../derived/fixture.ts';

const EVENTS: readonly EventInput[] = [
  { data: 'a', namespace: '/courses/1', type: 'defined', tags: ['course:1'] },
  { data: 'b', namespace: '/students/1', type: 'registered', tags: ['student:1'] },
  { data: 'c', namespace: '/enrolments/1', type: 'enrolled', tags: ['student:1', 'course:1', 'student:1'] },
  { data: 'd', namespace: '/enrolments/2', type: 'enrolled', tags: ['course:10', 'student:2'] },
  { data: 'e', namespace: '/courses/1', type: 'renamed', tags: ['Course:1'] },
  { data: 'f', namespace: '/courses/1/.draft' },
];
const QUERY = [{ tags: ['course:1'], types: ['defined', 'enrolled'] }, { tags: ['student:1'] }];

/** Filters, and the data of the events that they select. */
const FILTERS: readonly (readonly [FilterOptions, string])[] = [
  [{ tags: ['course:1'] }, 'ac'],
  [{ tags: ['course:1', 'student:1'] }, 'c'],
  [{ types: ['enrolled', 'renamed'] }, 'cde'],
  [{ anyOf: QUERY }, 'abc'],
  [{ anyOf: [{ glob: '/courses/*', types: ['renamed'] }, { tags: ['student:2'] }] }, 'de'],
  [{ anyOf: QUERY, exclude: '/students/*', where: 'type != defined' }, 'c'],
  [{ anyOf: QUERY, glob: '/*/1', types: ['registered', 'renamed'] }, 'b'],
  [{ anyOf: [{ glob: '/COURSES/*' }], tags: ['course:1'], ignoreCase: true }, 'a'],
  [{ subtree: '/courses/1' }, 'aef'],
  [{ templates: ['/students/*', '/*/2'] }, 'bd'],
];

const tagsOf = (events: readonly Event[]): string[] => events.map((event) => `${event.text()} ${event.tags}`);

test(
  'reads, tails, channels, consumer groups and projections select the same events, also after a restart',
  withTestCluster({}, async (cluster) => {
    const { client } = cluster;
    const tails = FILTERS.map(([filter, { length }]) => textsOf(client.tail({ ...filter, limit: length })));
    for (const [at, [filter]] of FILTERS.entries()) {
      await client.channel(`c${at}`).create(filter);
      await client.group(`g${at}`, filter).create();
    }
    await client.append(EVENTS.slice(0, 3));
    for (const event of EVENTS.slice(3)) await client.produce(event);
    assert.deepEqual(
      (await Promise.all(tails)).map((texts) => texts.join('')),
      FILTERS.map(([, expected]) => expected),
    );
    await cluster.kill(1);
    await cluster.restart(1);

    for (const [at, [filter, expected]] of FILTERS.entries()) {
      const delivered: string[] = [];
      for await (const { event } of client.group(`g${at}`).deliveries())
        if (delivered.push(event.text()) === expected.length) break;
      const projected: string[] = [];
      const projection = client.projection(`p${at}`, filter);
      const running = start(projection, (events) => projected.push(...events.map((event) => event.text())));
      await projection.waitFor(await idAt(client, 6));
      await running.stop();
      const found = {
        read: await textsOf(client.read(filter)),
        backwards: (await textsOf(client.read({ ...filter, backwards: true }))).reverse(),
        channel: await textsOf(client.read({ channel: `c${at}` })),
        group: delivered.sort(),
        projection: projected,
      };
      for (const [reader, texts] of Object.entries(found))
        assert.equal(texts.join(''), expected, `${reader} of ${JSON.stringify(filter)}`);
    }
  }),
);

test(
  'a query combines with bounds and limits, and an event has a sorted set of tags',
  withTestCluster({}, async ({ client }) => {
    await client.append(EVENTS);
    for (const [options, expected] of [
      [{ backwards: true, limit: 1 }, 'c'],
      [{ last: 2 }, 'bc'],
      [{ startAfter: firstBatchId(1), endBefore: firstBatchId(3) }, 'b'],
      [{ latest: true }, 'bc'],
      [{ types: 'renamed' }, ''],
    ] as const)
      assert.equal((await textsOf(client.read({ anyOf: QUERY, ...options }))).join(''), expected);
    const [enrolled, plain] = [await client.get(firstBatchId(3)), await client.get(firstBatchId(6))];
    assert.deepEqual([enrolled.tags, plain.tags], [['course:1', 'student:1'], []]);
    assert.deepEqual([enrolled.toJSON().tags, 'tags' in plain.toJSON()], [enrolled.tags, false]);
  }),
);

test(
  'a stored query is reported, compared and replaced',
  withTestCluster({}, async ({ client }) => {
    const exists = { code: 'ALREADY_EXISTS' };
    const channel = client.channel('school');
    assert.deepEqual((await channel.create({ anyOf: QUERY })).anyOf, QUERY);
    await channel.create({ anyOf: QUERY });
    await assert.rejects(channel.create({ anyOf: QUERY.slice(1) }), exists);
    await assert.rejects(textsOf(client.read({ channel: 'school', tags: ['a'] })), { code: 'INVALID_ARGUMENT' });

    await client.group('school', { tags: ['b', 'a'] }).create();
    assert.deepEqual((await client.group('school', { tags: ['a', 'b'] }).create()).tags, ['a', 'b']);
    await assert.rejects(client.group('school', { tags: ['a'] }).create(), exists);
    assert.deepEqual((await client.group('school').set({ maxDeliveries: 3 })).tags, ['a', 'b']);
    const changed = await client.group('school').set({ anyOf: QUERY });
    assert.deepEqual([changed.tags, changed.anyOf], [undefined, QUERY]);

    await client.projection('school', { anyOf: QUERY }).rebuild();
    await assert.rejects(start(client.projection('school', { tags: ['a'] }), () => undefined).done, exists);
  }),
);

test(
  'scheduled, parked and dead copies keep their tags, and a query sees them only in their system namespace',
  withTestCluster({}, async (cluster) => {
    const { client } = cluster;
    const tags = ['order:1'];
    await client.setStream({ schemas: { '/checked': { type: 'object' } }, deadLetters: true });
    await client.append([
      { namespace: '/checked', data: 'dead', tags },
      { namespace: '/later', data: 'due', tags, delayMs: 60_000 },
      { namespace: '/later', data: 'other', tags: ['order:2'], delayMs: 60_000 },
    ]);
    assert.deepEqual(tagsOf(await Array.fromAsync(client.scheduled())), ['due order:1', 'other order:2']);
    await cluster.advanceTime(60_000);
    const group = client.group('orders', { anyOf: [{ glob: '/later', tags }] });
    for (const round of ['due', 'replayed']) {
      for await (const delivery of group.deliveries()) {
        assert.deepEqual(tagsOf([delivery.event]), ['due order:1'], round);
        await delivery.park('later');
        break;
      }
      assert.deepEqual(tagsOf((await Array.fromAsync(group.parked())).map(({ event }) => event)), ['due order:1']);
      await group.replayParked();
    }
    assert.deepEqual(await textsOf(client.read({ tags })), ['due']);
    assert.deepEqual(await textsOf(client.read({ anyOf: [{ tags }, { glob: '/$dead/none' }] })), ['due']);
    assert.deepEqual(tagsOf(await Array.fromAsync(client.read({ tags, glob: '/$dead/**' }))), ['dead order:1']);
    await client.append([{ namespace: '/a' }], { expectNone: { tags }, after: firstBatchId(2) });
  }),
);

test(
  'tags pass through a follower in compressed batches, responses and non-durable events',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    // Node 1 becomes a follower, and forwards the calls of a client that stays with it.
    await cluster.kill(1);
    await cluster.restart(1);
    const client = cluster.connect({ followLeader: false, compression: true });
    const data = 'text '.repeat(2000);
    await client.append(['a', 'b', 'a'].map((tag) => ({ namespace: '/large', tags: [tag], data })));
    const large = await Array.fromAsync(client.read({ tags: ['a'] }));
    assert.deepEqual(
      large.map((event) => [ordinalOf(event), event.tags, event.text() === data]),
      [1, 3].map((counter) => [counter, ['a'], true]),
    );

    for await (const delivery of client.group('answers', { tags: ['b'] }).deliveries()) {
      const answer = [{ namespace: '/answers', tags: ['c'], data: 'answer' }];
      await assert.rejects(delivery.respond(answer, { expectNone: { tags: ['a'] } }), { code: 'CONDITION_FAILED' });
      await delivery.respond(answer, { expectNone: { tags: ['c'] } });
      break;
    }
    assert.deepEqual(tagsOf(await Array.fromAsync(client.read({ tags: ['c'] }))), ['answer c']);

    const cursors = ['x', 'y'].map((tag) => ({ namespace: '/cursors', tags: [tag], data: 'moved' }));
    const onCaughtUp = (): void => void client.publish(cursors);
    for await (const event of cluster.client.tail({ tags: ['y'], nonDurable: true, onCaughtUp })) {
      assert.deepEqual(tagsOf([event]), ['moved y']);
      break;
    }
  }),
);
