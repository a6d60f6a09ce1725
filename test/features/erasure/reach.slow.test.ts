/** Tests that an erasure reaches every copy of its events, and disturbs nothing else. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSet, logIndex } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { CONDITION_TERMS } from '../../../src/client/produce/append-options.ts';
import { Removal } from '../../../src/state-machines/stream/index.ts';
import { asRestored, purgeRecord } from '../../../src/stream/index.ts';
import { firstBatchId, ordinalOf } from '../../support/ids.ts';
import { until } from '../../support/until.ts';
import { fill, retain, securedNode, start } from '../derived/fixture.ts';
import { contents, mentions, Person } from './fixture.ts';

const withStream = await securedNode();

/** Parks two events, then their copies, and then the copies of those. */
async function parkThrice(client: FlotillaClient): Promise<void> {
  for (const [name, glob] of Object.entries({ a: '/**/*', b: '/$parked/a/**', c: '/$parked/b/**' })) {
    let parked = 0;
    for await (const delivery of client.group(name, { glob, order: 'all' }).deliveries()) {
      await delivery.park('broken');
      if (++parked === 2) break;
    }
  }
}

test(
  'every selector finds the parked copies of parked copies, even after the first copy has expired',
  withStream(async ({ client }) => {
    const [ann, bob] = [new Person(), new Person()];
    const { id } = await client.append([ann.event(), bob.event()]);
    const where = `timestamp = ${new Date((await client.get(id)).timestampMs).toISOString()}`;
    await parkThrice(client);
    const copiesOf = async (selector: object) => (await client.erase(selector, { dryRun: true })).copies;
    const selectors = [ann.selector, { subtree: ann.namespace }, { types: [ann.fields.type] }, { ids: [id] }];
    for (const selector of [...selectors, { ...ann.selector, where }]) assert.equal(await copiesOf(selector), 3);
    assert.equal(await copiesOf({ ...ann.selector, where: where.replace('=', '>') }), 0);
    await retain(client, 4);
    for (const selector of selectors) assert.equal(await copiesOf(selector), 2);
    await client.erase(ann.selector);
    assert.deepEqual(
      (await contents(client)).map((text) => mentions(text, bob)),
      [true, true],
    );
  }),
);

test(
  'copies of parked copies keep apart namespaces that differ only in a leading slash',
  withStream(async ({ client }) => {
    await client.append([{ namespace: 'x' }, { namespace: '/x' }]);
    await parkThrice(client);
    const copiesOf = async (glob: string) => (await client.erase({ glob }, { dryRun: true })).copies;
    assert.deepEqual([await copiesOf('x'), await copiesOf('/x')], [3, 3]);
    await retain(client, 2);
    assert.deepEqual([await copiesOf('x'), await copiesOf('/x')], [1, 1]);
  }),
);

test(
  'a worker drops the erased events that it has prefetched, and keeps the one that it is handling',
  withStream(async ({ client }) => {
    const tags = ['ann', 'ann', 'bob', 'ann', 'last'];
    await client.append(tags.map((tag, at) => ({ namespace: `/people/${at}`, tags: [tag] })));
    const group = client.group('mail', { glob: '/people/*' });
    const handled: string[] = [];
    for await (const delivery of group.deliveries({ prefetch: 10 })) {
      if (handled.push(delivery.event.namespace) === 1) {
        await until('all events are prefetched', async () => (await group.info()).inFlight === tags.length);
        await client.erase({ tags: ['ann'] });
      }
      await delivery.acknowledge();
      if (delivery.event.namespace === '/people/4') break;
    }
    assert.deepEqual(handled, ['/people/0', '/people/2', '/people/4']);
    const { inFlight, lag, skipped } = await group.info();
    assert.deepEqual({ inFlight, lag, skipped }, { inFlight: 0, lag: 0, skipped: 0 });
  }),
);

for (const options of [{}, { maxRunMs: 60_000 }])
  test(
    `an erasure aborts the handler of its job and reports no failure, with ${JSON.stringify(options)}`,
    withStream(async ({ client }) => {
      await client.append(['ann', 'bob'].map((tag) => ({ namespace: `/people/${tag}`, tags: [tag] })));
      const group = client.group('mail', { glob: '/people/*' });
      const [stop, signals, failures] = [new AbortController(), [] as AbortSignal[], [] as unknown[]];
      const running = group.run(
        async (delivery) => {
          signals.push(delivery.signal);
          await until('the first job is aborted', () => signals[0]?.aborted === true);
          await delivery.extend();
          await client.append([{ namespace: '/steps', tags: [...delivery.event.tags] }]);
        },
        { ...options, concurrency: 2, signal: stop.signal, onFailure: (error) => void failures.push(error) },
      );
      await until('both jobs run', () => signals.length === 2);
      await client.erase({ tags: ['ann'] });
      await until('both jobs have ended', async () => (await group.info()).inFlight === 0);
      stop.abort();
      await running;
      assert.deepEqual([signals.map(({ reason }) => reason?.reason), failures], [['JOB_CANCELLED', undefined], []]);
      assert.deepEqual(
        (await Array.fromAsync(client.read({ glob: '/steps' }))).map(({ tags }) => tags),
        [['bob']],
      );
    }),
  );

test(
  'a worker cannot respond to an erased event, directly or with a command, but can acknowledge it',
  withStream(async ({ client }) => {
    const ann = new Person();
    const erased = { code: 'CONDITION_FAILED', reason: 'EVENTS_ERASED' };
    await client.produce(ann.event());
    for await (const delivery of client.group('mail', { glob: '/people/*' }).deliveries()) {
      await client.erase(ann.selector);
      const response = [ann.event({ namespace: '/labels/1' })];
      await assert.rejects(delivery.respond(response), erased);
      await assert.rejects(
        client.aggregate('/labels/1', 0, () => 1).change(() => response, { delivery }),
        erased,
      );
      await delivery.acknowledge();
      break;
    }
    assert.deepEqual(await contents(client), []);
  }),
);

test(
  'a projection drops the erased events that it has read ahead, and keeps the others',
  withStream(async ({ client }) => {
    await fill(client, '/ann', 10);
    await fill(client, '/bob', 2);
    const seen: number[] = [];
    const running = start(
      client.projection('view', { glob: '/*' }),
      async (events) => {
        if (seen.length === 0) await client.erase({ glob: '/ann' });
        seen.push(...events.map(ordinalOf));
      },
      { batchSize: 2 },
    );
    await until('the projection has caught up', () => seen.includes(12));
    await running.stop();
    assert.deepEqual(seen, [1, 2, 11, 12]);
  }),
);

test(
  'a command decides again only if its own events were erased',
  withStream(async ({ client }) => {
    const statesWhileErasing = async (glob: string, erased: string): Promise<number[]> => {
      const states: number[] = [];
      await fill(client, erased, 1);
      await client
        .aggregate({ glob }, 0, (count) => count + 1)
        .change(async (count) => {
          if (states.push(count) === 1) await client.erase({ glob: erased });
          return [{ namespace: '/orders/1' }];
        });
      return states;
    };
    assert.deepEqual(await statesWhileErasing('/orders/1', '/orders/10'), [0]);
    // The leader cannot rule out this glob, so the client compares the histories.
    assert.deepEqual(await statesWhileErasing('/*/1', '/orders/10'), [1]);
    assert.deepEqual(await statesWhileErasing('/orders/1', '/orders/1'), [3, 0]);
  }),
);

test(
  'a condition from before several erasures fails only if it covers one of their events',
  withStream(async ({ client }) => {
    await client.append([{ namespace: '/a/1/x', type: 'named', tags: ['ann', 'vip'] }, { namespace: '/b' }]);
    for (const id of [firstBatchId(1), firstBatchId(2)]) await client.erase({ ids: [id] });
    const append = (terms: object) =>
      client.append([{ namespace: '/out' }], {
        [CONDITION_TERMS]: [{ globs: [], erasureGeneration: 1, ...terms }],
      } as object);
    for (const terms of [
      ...['/a/1/x', '/a/*/x', '/a/1*/x', '/**', '**', '/[bc]'].map((glob) => ({ globs: [glob] })),
      ...['/a', '/a/1/x', '/b'].map((subtree) => ({ subtrees: [subtree] })),
      { tags: ['ann', 'vip'] },
      { anyOf: [{ tags: ['bob'] }, { types: ['other', 'named'] }] },
      { globs: ['/c'], erasureGeneration: 1000 },
    ])
      await assert.rejects(append(terms), { reason: 'EVENTS_ERASED' }, JSON.stringify(terms));
    const unrelated = [{ globs: ['/a/1'] }, { subtrees: ['/a/10'] }, { tags: ['bob', 'vip'] }, { types: ['other'] }];
    for (const terms of unrelated) await append(terms);
    assert.equal((await Array.fromAsync(client.read())).length, unrelated.length);
  }),
);

test(
  'retention passes a scheduled blank that an earlier release has restored, and stops at a pending event',
  withStream(async ({ client, stream, connect }) => {
    await client.append(['/ann', '/bob'].map((namespace) => ({ namespace, delayMs: 3_600_000 })));
    await fill(client, '/later', 5);
    const [head, ...parts] = await Array.fromAsync(client.readLog());
    assert.ok(head?.kind === 'start' && head.start.checkpoint !== undefined);
    const erased = Removal.NONE.with(CounterSet.of([1])).before(logIndex(1000));
    async function* records() {
      for (const part of parts)
        if (part.kind === 'records') yield part.records.map((record) => asRestored(purgeRecord(record, erased)));
    }
    await client.restoreLog(`${stream}-copy`, { checkpoint: head.start.checkpoint, records });
    const copy = connect({ stream: `${stream}-copy` });
    await copy.setStream({ maxEvents: 1 });
    await until('retention has removed the blank', async () => (await copy.stream()).events === 6);
    assert.equal((await Array.fromAsync(copy.scheduled())).length, 1);
  }),
);
