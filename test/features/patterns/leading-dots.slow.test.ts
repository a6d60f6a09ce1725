/** No stored filter, exclusion or schema overlooks an event because a component starts with a dot. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { EventIndex } from '../../../src/stream/event-index/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const EVENT_REFUSED = { code: 'INVALID_ARGUMENT', message: /would overlook .*%2E.*subtree.*skipDotted/ };
const GLOB_REFUSED = { code: 'INVALID_ARGUMENT', message: /would overlook event \d+.*skipDotted/ };
const ANN = { namespace: '/mails/.ann', data: {} };
const glob = '/mails/*';

test(
  'a leading dot',
  withEmbeddedCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.1'] }, async (cluster, context) => {
    const base = `http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams`;
    const url = `${base}/none`;
    let streams = 0;
    const newStream = async (): Promise<FlotillaClient & { name: string }> => {
      const name = `s${++streams}`;
      await cluster.client().createStream(name, { replicas: 1 });
      return Object.assign(cluster.client({ stream: name }), { name });
    };
    const post = async (path: string, body: object) => {
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(`${base}/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
      return { status: response.status, body: JSON.parse(await response.text()) };
    };

    const stores: Record<string, (client: FlotillaClient, marks: object) => Promise<unknown>> = {
      'a new group': (client, marks) => client.group('g', { glob, ...marks }).create(),
      'a changed group': async (client, marks) => {
        await client.group('g').create();
        await client.group('g').set({ glob, ...marks });
      },
      'a grown group': async (client, marks) => {
        await client.group('g', { glob: '/other/*', growFilter: true }).create();
        await client.group('g', { glob, growFilter: true, ...marks }).create();
      },
      'a typed group': (client, marks) =>
        client
          .typed(defineEvents({ '/mails/{id}': {} }))
          .group('g', marks)
          .create(),
      'a channel': (client, marks) => client.channel('c').create({ anyOf: [{ glob }], ...marks }),
      'a new projection': (client, marks) => client.projection('p', { glob, ...marks }).create(),
      'a grown projection': async (client, marks) => {
        await client.projection('p', { glob: '/other', growFilter: true }).create();
        await client.projection('p', { glob, growFilter: true, ...marks }).create();
      },
      'a rebuilt projection': (client, marks) => client.projection('p', { templates: [glob], ...marks }).rebuild(),
      'a new exclusion': (client, marks) =>
        client.webhook('w').create({ url, start: 'end', exclude: '/mails/**', ...marks }),
      'a changed exclusion': async (client, marks) => {
        if ((await client.webhooks()).length === 0)
          await client.webhook('w').create({ url, start: 'end', glob: '/other' });
        await client.webhook('w').pause();
        await client.webhook('w').set({ exclude: '/MAILS/*', ignoreCase: true, ...marks });
      },
      'a schema': (client, marks) => client.setStream({ schemas: { '/mails/**': { type: 'object', ...marks } } }),
    };
    for (const [name, store] of Object.entries(stores))
      await context.test(`is not overlooked by ${name}, unless that is meant`, async () => {
        const guarded = await newStream();
        await store(guarded, {});
        await assert.rejects(guarded.append([{ namespace: '/a' }, ANN]), EVENT_REFUSED);
        assert.equal((await guarded.stream()).events, 0);
        await guarded.append([{ ...ANN, namespace: '/mails/%2Eann' }, { namespace: '/home/ann/.profile' }]);
        const late = await newStream();
        await late.produce(ANN);
        await assert.rejects(store(late, {}), GLOB_REFUSED);
        await store(late, { skipDotted: true });
        await late.produce(ANN);
      });

    await context.test('is accepted if it is not the only reason, or if the filter matches anyway', async () => {
      const filters = [
        {},
        { subtree: '/mails' },
        { glob: [glob, '/mails/.*'] },
        { glob: '/mails/*/sent' },
        { glob, types: ['paid'] },
        { glob, where: 'data.total > 1' },
        { glob, exclude: '/mails/.*' },
        { glob: '/mails/**', exclude: glob },
        { glob: '/other/*', exclude: glob },
        { anyOf: [{ glob }, { subtree: '/mails' }] },
        { anyOf: [{ glob, tags: ['urgent'] }] },
      ];
      const client = await newStream();
      await client.produce(ANN);
      for (const [at, filter] of filters.entries()) await client.channel(`c${at}`).create(filter);
      await client.produce(ANN);
      for (const change of [{ type: 'paid' }, { data: { total: 2 } }, { tags: ['urgent'] }])
        await assert.rejects(client.produce({ ...ANN, ...change }), EVENT_REFUSED);
      assert.equal((await Array.fromAsync(client.read({ subtree: '/mails' }))).length, 2);
    });

    await context.test('stays guarded while other settings change, and skipDotted is part of the filter', async () => {
      const client = await newStream();
      const group = client.group('g', { glob });
      await group.create();
      await group.set({ maxDeliveries: 3, skipDotted: false });
      await group.create();
      await assert.rejects(client.produce(ANN), EVENT_REFUSED);
      await assert.rejects(group.set({ skipDotted: true }), /skipDotted: is part of the filter/);
      await assert.rejects(client.group('g', { glob, skipDotted: true }).create(), { code: 'ALREADY_EXISTS' });
      const info = await client.group('g', { glob, skipDotted: true, applySettings: true }).create();
      assert.deepEqual([info.glob, info.skipDotted], [[glob], true]);
      await client.produce(ANN);
      await group.create();
      await assert.rejects(group.set({ glob }), GLOB_REFUSED);
    });

    await context.test('is guarded over HTTP and in the CLI', async () => {
      const { name } = await newStream();
      const run = (line: string) => cluster.command(cluster.node(1), [...line.split(' '), '--stream', name]);
      const { body } = await post(`${name}/channels`, { name: 'c', filter: { globs: [glob] } });
      assert.deepEqual(body.filter, { globs: [glob], exclude: [], types: [], where: [], ignoreCase: false });
      assert.equal((await post(`${name}/events`, ANN)).status, 400);
      assert.match((await run('produce -n /mails/.ann -d 1')).stderr, EVENT_REFUSED.message);
      assert.equal((await post(`${name}/events`, { namespace: '/notes/.a' })).status, 201);
      assert.match((await run('group create g -n /notes/*')).stderr, GLOB_REFUSED.message);
      assert.equal((await run('group create g -n /notes/* --skip-dotted')).code, 0);
      const filter = { globs: ['/notes/*'], skipDotted: true };
      assert.equal((await post(`${name}/channels`, { name: 'd', filter })).body.filter.skipDotted, true);
    });

    await context.test('does not stop parking, dead letters, delayed events or stored schedules', async () => {
      const client = await newStream();
      const schedule = { everyMs: 3_600_000, event: { namespace: '/ticks/.a' } };
      await client.recurring('tick').set(schedule);
      await client.channel('ticks').create({ glob: '/ticks/*' });
      await client.recurring('tick').set(schedule);
      await client.recurring('tick').trigger();
      await assert.rejects(client.recurring('new').set(schedule), EVENT_REFUSED);
      await client.channel('copies').create({ glob: ['/$parked/**', '/$dead/**'] });
      await client.setStream({ deadLetters: true, schemas: { '/bad/.a': false } });
      await client.append([
        { namespace: '/bad/.a', data: {} },
        { ...ANN, delayMs: 1 },
      ]);
      const group = client.group('g', { subtree: '/mails' });
      for await (const delivery of group.deliveries()) {
        await delivery.park('broken');
        break;
      }
      await until('the job is parked', async () => (await group.info()).parked === 1);
    });
  }),
);

test(
  'a filter that is stored while the index is being built is checked and guarded',
  withTestCluster({}, async ({ client }, context) => {
    await client.produce({ namespace: '/notes/.bob' });
    await client.produce({ namespace: '/mails/bob' });
    const building = context.mock.getter(EventIndex.prototype, 'state', () => 'building');
    await assert.rejects(client.channel('notes').create({ glob: '/notes/*' }), GLOB_REFUSED);
    await client.channel('mails').create({ glob });
    building.mock.restore();
    await assert.rejects(client.produce(ANN), EVENT_REFUSED);
  }),
);
