/** No stored filter, exclusion, schema or aggregate overlooks an event because a component starts with a dot. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { DotGuard } from '../../../src/stream/append/dot-guard.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { securedNode } from '../derived/fixture.ts';
import { ATTIC, hotel, untagged } from '../migration/bookings.ts';

const withSecuredStream = await securedNode();
const ANN = { namespace: '/mails/.ann' };
const BOB = { namespace: '/mails/bob' };
const BOTH = [ANN.namespace, BOB.namespace];
const ESCAPES = { code: 'INVALID_ARGUMENT', message: /events\[\d\].* would escape the condition.*%2E.*subtree/ };
const glob = '/mails/*';

const namespacesOf = async (events) => (await Array.fromAsync(events)).map(({ namespace }) => namespace);

/** Runs a worker or a projection until it has handled Bob's mail, which is always the last. */
async function handledBy(runner): Promise<string[]> {
  const stop = new AbortController();
  const seen: string[] = [];
  const handle = (given) => void seen.push(...[given.event ?? given].flat().map(({ namespace }) => namespace));
  const running = runner.run(handle, { signal: stop.signal });
  await Promise.race([running, until('the last mail is handled', () => seen.includes(BOB.namespace))]);
  stop.abort();
  await running;
  return seen.sort();
}

const READERS: Record<string, (client: FlotillaClient, marks: object) => Promise<string[]>> = {
  'a new group': (client, marks) => handledBy(client.group('g', { glob, ...marks })),
  'a changed group': async (client, marks) => {
    await client.group('g', { subtree: '/mails' }).create();
    await client.group('g').set({ glob, ...marks });
    return await handledBy(client.group('g'));
  },
  'a grown group': async (client, marks) => {
    await client.group('g', { glob: '/other', growFilter: true }).create();
    return await handledBy(client.group('g', { glob, growFilter: true, ...marks }));
  },
  'a typed group': (client, marks) => handledBy(client.typed(defineEvents({ '/mails/{id}': {} })).group('g', marks)),
  'a channel': async (client, marks) => {
    await client.channel('c').create({ anyOf: [{ glob: '/M?ILS/**' }], ignoreCase: true, ...marks });
    return await namespacesOf(client.read({ channel: 'c' }));
  },
  'a new projection': (client, marks) => handledBy(client.projection('p', { glob, ...marks })),
  'a grown projection': async (client, marks) => {
    await client.projection('p', { glob: '/other', growFilter: true }).create();
    return await handledBy(client.projection('p', { templates: [glob], growFilter: true, ...marks }));
  },
};

for (const [name, read] of Object.entries(READERS))
  for (const skipDotted of [false, true])
    test(
      `${name} ${skipDotted ? 'skips a leading dot with skipDotted' : 'gets an event with a leading dot'}`,
      withTestCluster({}, async ({ client }) => {
        await client.append([ANN, BOB]);
        assert.deepEqual(await read(client, { skipDotted }), skipDotted ? [BOB.namespace] : BOTH);
        await client.produce(ANN);
        assert.deepEqual(await namespacesOf(client.read({ glob })), [BOB.namespace]);
      }),
    );

test(
  'an exclusion and a schema cover a leading dot, unless they have skipDotted',
  withTestCluster({}, async ({ client }) => {
    await client.append([ANN, { namespace: '/a' }]);
    await client.channel('c').create({ exclude: glob });
    await client.channel('d').create({ exclude: glob, skipDotted: true });
    assert.deepEqual(await namespacesOf(client.read({ channel: 'c' })), ['/a']);
    assert.deepEqual(await namespacesOf(client.read({ channel: 'd' })), [ANN.namespace, '/a']);
    await client.setStream({ schemas: { [glob]: { type: 'object' } } });
    await client.produce({ ...ANN, data: {} });
    await assert.rejects(client.produce({ ...ANN, data: 1 }), { code: 'SCHEMA_VIOLATION' });
    await client.setStream({ schemas: { [glob]: { type: 'object', skipDotted: true } } });
    await client.produce({ ...ANN, data: 1 });
  }),
);

test(
  'a group that loses skipDotted has missed the events that it skipped, and replays only those',
  withTestCluster({}, async ({ client }, context) => {
    captureWarnings(context);
    await client.append([ANN, BOB]);
    await handledBy(client.group('g', { glob, skipDotted: true }));
    const group = client.group('g');
    await group.set({ glob });
    assert.equal((await group.info()).missed, 1);
    await assert.rejects(client.group('g', { glob, skipDotted: true }).create(), { code: 'ALREADY_EXISTS' });
    await assert.rejects(group.set({ skipDotted: true }), /repeat the patterns that should stay/);
    assert.equal(await group.replayMissed(), 1);
    await client.produce(BOB);
    assert.deepEqual(await handledBy(group), BOTH);
  }),
);

test(
  'a filter from before 0.8.0 that has skipped an event keeps its meaning when it is set again',
  withTestCluster({}, async ({ client }, context) => {
    const earlier = context.mock.method(DotGuard.prototype, 'marked', async (wanted) => wanted);
    await client.group('mails', { glob }).create();
    await client.group('notes', { glob: '/notes/*' }).create();
    earlier.mock.restore();
    await client.append([ANN, BOB]);
    await client.group('mails').set({ glob });
    await client.group('notes').set({ glob: '/notes/*' });
    await client.produce({ namespace: '/notes/.a' });
    assert.deepEqual(await handledBy(client.group('mails')), [BOB.namespace]);
    assert.equal((await client.group('notes').info()).backlog, 1);
  }),
);

test(
  'a permission still skips leading dots, and the job waits for a worker that may see it',
  withSecuredStream(async ({ client, connectWith }) => {
    const limited = await connectWith({ actions: ['read', 'consume'], namespaces: ['/mails/**'] });
    await client.group('shared', { glob }).create();
    await client.channel('c').create({ glob });
    await client.append([ANN, BOB]);
    assert.deepEqual(await namespacesOf(limited.read({ channel: 'c' })), [BOB.namespace]);
    assert.deepEqual(await handledBy(limited.projection('p', { glob })), [BOB.namespace]);
    assert.deepEqual(await handledBy(limited.group('own', { glob })), [BOB.namespace]);
    assert.equal((await client.group('own').info()).backlog, 0);
    assert.deepEqual(await handledBy(limited.group('shared', { glob })), [BOB.namespace]);
    await client.produce(BOB);
    assert.deepEqual(await handledBy(client.group('shared')), BOTH);
  }),
);

test(
  'a command is refused if only a leading dot hides its event from its aggregate',
  withTestCluster({}, async ({ client }) => {
    const sell = (of, namespace) =>
      client.aggregate(of, 0, (sold) => sold + 1).change((sold) => (sold > 0 ? [] : [{ namespace }]));
    await assert.rejects(sell({ glob: '/seats/a/*' }, '/seats/a/.ann'), ESCAPES);
    await assert.rejects(client.append([BOB, ANN], { expectNone: { glob } }), ESCAPES);
    assert.equal((await client.stream()).events, 0);
    await sell({ glob: '/seats/a/*' }, '/seats/a/%2Eann');
    await sell({ subtree: '/seats/b' }, '/seats/b/.ann');
    await sell({ glob: ['/seats/c/*', '/seats/c/.*'] }, '/seats/c/.ann');
    await client.append([ANN], { expectNone: { glob: '/locks/*' } });
    await client.append([ANN], { expectNone: { glob, types: ['paid'] } });
    assert.equal((await client.stream()).events, 5);
  }),
);

test(
  'an event is refused if only a leading dot hides it from the rules on its recorded tags',
  withTestCluster({}, async ({ client }) => {
    const app = hotel(client);
    await app.store.migrate();
    await client.typed(defineEvents({ '/mails/{id}': {}, '/bookings/.index/booked': {} })).migrate();
    for (const event of [untagged('attic', '.ann'), { ...untagged('attic', '.ann'), ...ATTIC }])
      await assert.rejects(client.produce(event), { code: 'INVALID_ARGUMENT', message: /would escape the rules.*%2E/ });
    await client.append([ANN, { namespace: '/bookings/.index/booked' }, untagged('attic', '%2Eann')]);
    assert.deepEqual([await app.book('attic'), await app.book('hall', '.bob')], [false, true]);
  }),
);

test(
  'HTTP and the CLI treat leading dots like the client',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const post = async (path: string, body: object, more = {}) => {
      const url = `http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/${path}`;
      const headers = { 'content-type': 'application/json', ...more };
      const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) });
      return { status: response.status, text: await response.text() };
    };
    const run = (line: string) => cluster.command(cluster.node(1), line.split(' '));
    const { text } = await post('channels', { name: 'c', filter: { globs: [glob] } });
    assert.deepEqual(JSON.parse(text).filter, { globs: [glob], exclude: [], types: [], where: [], ignoreCase: false });
    const conditional = await post('events', ANN, { 'append-condition': JSON.stringify({ globs: [glob] }) });
    assert.match(conditional.text, ESCAPES.message);
    assert.match((await run(`produce -n /mails/.ann -d 1 --if-none ${glob}`)).stderr, ESCAPES.message);
    assert.equal((await post('events', ANN)).status, 201);
    assert.equal((await run('produce -n /mails/.ann -d 1')).code, 0);
    await run(`group create all -n ${glob}`);
    await run(`group create some -n ${glob} --skip-dotted`);
    const client = cluster.client();
    assert.equal((await client.group('all').info()).backlog, 2);
    assert.equal((await client.group('some').info()).backlog, 0);
    assert.deepEqual(await namespacesOf(client.read({ channel: 'c' })), [ANN.namespace, ANN.namespace]);
  }),
);
