/** An operator appends an event that its definition rejects. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { z } from 'zod';
import { defineEvents } from '../../../src/client/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { start } from '../derived/fixture.ts';

const CANCELLED = '/visits/{id}/cancelled';
const events = defineEvents({ [CANCELLED]: { data: z.object({ reason: z.enum(['patient', 'clinic']) }) } });
const Visit = events.aggregate('/visits/{id}', { initial: () => '', evolve: { [CANCELLED]: (_, e) => e.data.reason } });

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1 });
after(() => cluster.close());
await cluster.start();

/** The second of three visits has an invalid event. */
async function withWrongEvent(stream: string) {
  const client = cluster.client({ stream });
  await client.createStream(stream);
  const store = client.typed(events);
  await store.migrate();
  await store.produce(events.event(CANCELLED, { id: 1 }, { reason: 'clinic' }));
  const { id } = await client.produce({ namespace: '/visits/2/cancelled', data: { reason: 'mistake' } });
  await store.produce(events.event(CANCELLED, { id: 3 }, { reason: 'patient' }));
  const cli = async (line: string) =>
    (await cluster.command(cluster.node(1), [...line.split(' '), '--stream', stream])).stdout;
  return { client, store, id, cli };
}

/** Runs the command that a message quotes. */
async function follow(message: string, word: string, ...more: string[]): Promise<void> {
  const line = new RegExp(`"flotilla (${word} [^"]+)"`).exec(message)?.[1] ?? assert.fail(message);
  const { code, stderr } = await cluster.command(cluster.node(1), [...line.split(' '), ...more]);
  assert.equal(code, 0, stderr);
}

async function messageOf(call: Promise<unknown>, code: string): Promise<string> {
  await assert.rejects(call, { code });
  return await call.then(String, (error: Error) => error.message);
}

test('reads, tails and aggregates name the event, its field and a remedy, and other aggregates load', async () => {
  const { store, id } = await withWrongEvent('reads');
  const message = new RegExp(`^event ${id} .*reason: .*"flotilla erase --stream reads --id ${id}".*#correct-a-wrong`);
  for (const call of [
    () => Array.fromAsync(store.read()),
    () => Array.fromAsync(store.tail()),
    () => store.get(id),
    () => store.aggregate(Visit, { id: 2 }).read(),
    () => store.aggregate('/visits/2', 0, (count) => count + 1).read(),
  ])
    await assert.rejects(call(), { code: 'UNEXPECTED_EVENT', message });
  assert.equal(await store.aggregate(Visit, { id: 3 }).read(), 'patient');
  await follow(await messageOf(store.aggregate(Visit, { id: 2 }).read(), 'UNEXPECTED_EVENT'), 'erase', '--yes');
  assert.equal(await store.aggregate(Visit, { id: 2 }).read(), '');
});

test('without a client, an error names no command, because the stream is unknown', async () => {
  const { client, id } = await withWrongEvent('local');
  const event = await client.get(id);
  const message = /; if the event is wrong, erase it by its id \(see /;
  assert.throws(() => events.decode(event), { code: 'UNEXPECTED_EVENT', message });
});

for (const remedy of ['skip', 'erase'])
  test(`with invalidEvents: 'retry', a projection fails, retries and continues after ${remedy}`, async (context) => {
    const { store, id, cli } = await withWrongEvent(`retry-${remedy}`);
    const [handled, failed]: [string[], unknown[]] = [[], []];
    const projection = store.projection('visits');
    const running = start(projection, (batch) => handled.push(...batch.map(({ params }) => params.id)), {
      invalidEvents: 'retry',
      onError: (error, { eventId }) => failed.push([(error as { code: string }).code, eventId]),
    });
    context.after(() => running.stop().catch(() => undefined));
    await Promise.race([running.done, until('it has retried', () => failed.length > 1)]);
    assert.deepEqual([handled, failed[0]], [['1'], ['UNEXPECTED_EVENT', id]]);
    const { state, failure } = await projection.info();
    assert.deepEqual([state, failure?.eventId, failure?.endsRun], ['failing', id, undefined]);
    const shown = await cli('projection show visits');
    await (remedy === 'skip' ? follow(shown, 'projection skip') : follow(shown, 'erase', '--yes'));
    await projection.waitFor();
    assert.deepEqual(handled, ['1', '3']);
  });

test('without the option, run() rejects with the remedies, and the projection reports no retries', async () => {
  const { store, id, cli } = await withWrongEvent('ended');
  const projection = store.projection('visits');
  const message = await messageOf(start(projection, () => undefined).done, 'UNEXPECTED_EVENT');
  assert.match(message, new RegExp(`^event ${id} .*reason: .*invalidEvents: 'retry'`));
  assert.match(await cli('projection show visits'), /^instance +none is retrying .*then start an instance$/ms);
  const response = await fetch(`http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/ended/projections/visits`);
  assert.match(await response.text(), /"endsRun":true/);
  await follow(message, 'projection skip');
  const running = start(projection, () => undefined);
  await projection.waitFor();
  await running.stop();
  await assert.rejects(
    projection.run(() => undefined, { invalidEvents: 'skip' as never }),
    { code: 'INVALID_ARGUMENT', message: /^invalidEvents/ },
  );
});

test('migrate() names two remedies for an unchanged definition, and both work', async () => {
  const erased = await withWrongEvent('erased');
  const message = await messageOf(erased.store.migrate(), 'MIGRATION_REFUSED');
  assert.match(message, new RegExp(`${erased.id} \\(reason: .*migrate\\({ accept: \\['INVALID_EVENTS'\\] }\\)`));
  await follow(message, 'erase', '--yes');
  assert.deepEqual((await erased.store.migrate()).problems, []);

  const { store } = await withWrongEvent('kept');
  await store.migrate({ accept: ['INVALID_EVENTS'] });
  for (const _ of [1, 2]) assert.deepEqual((await store.migrate()).problems, []);
});

test('migrate() blames a changed definition first', async () => {
  const { client } = await withWrongEvent('changed');
  const stricter = client.typed(defineEvents({ [CANCELLED]: { data: z.object({ by: z.string() }) } }));
  const message = await messageOf(stricter.migrate(), 'MIGRATION_REFUSED');
  assert.match(message, /\); relax the schema, or raise version and add an upcast; or, if the event is wrong/);
});
