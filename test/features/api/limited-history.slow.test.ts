/** Calls that need all of a stream's events must not pass every test, and then fail when retention first runs. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { z } from 'zod';
import { defineEvents } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { conditionMessage, eventMessage, generatedClient } from '../../support/clients/generated-client.ts';
import { Cluster } from '../../support/processes/cluster.ts';

const WEEK = { maxAgeMs: 7 * 86_400_000 };
const REFUSED = { code: 'POSITION_REMOVED', message: /has a retention limit.*history: 'partial'/ };
const UNCHOSEN = { code: 'INVALID_ARGUMENT', message: /history: is required with a first limit/ };
const events = defineEvents({ '/carts/{id}/added': { data: z.number().optional() } });

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 2 });
after(() => cluster.close());
await cluster.start();
const admin = cluster.client();
let count = 0;

/** With one replica, one of the two nodes forwards every call. With two, one of them follows. */
async function newStream(settings = {}) {
  const stream = `s${++count}`;
  await admin.createStream(stream, { replicas: count % 4 < 2 ? 1 : 2, ...settings });
  const node = cluster.node(1 + (count % 2));
  return { stream, node, client: cluster.client({ stream, hosts: node.address, followLeader: false }) };
}

const added = () => ({ namespace: `/carts/${++carts}/added` });
let carts = 0;
const cart = (client, history) => client.aggregate('/carts/0', 0, (items) => items + 1, { history });

function claim({ stream, node }, fields) {
  const { namespace } = added();
  const conditions = [conditionMessage({ globs: [namespace], ...fields })];
  const request = { stream, events: [eventMessage({ namespace })], conditions };
  return generatedClient(node.address)(proto.EventServiceDefinition, 'append', request);
}

async function http({ stream, node }, method, path, body, headers = {}) {
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/${stream}${path}`, {
    method,
    headers: { 'content-type': 'application/json', ...headers },
    body: JSON.stringify(body),
  });
  const { code, detail } = await response.json();
  if (!response.ok) throw Object.assign(new Error(detail), { code });
}

async function cli({ stream, node }, line: string, code: string) {
  const result = await cluster.command(node, [...line.split(' '), '--stream', stream]);
  if (result.code !== 0) throw Object.assign(new Error(result.stderr), { code });
}

const USES = {
  load: ({ client }, history) => cart(client, history).read(),
  // The second command uses the cache, whose oldest event has the counter 1.
  command: async ({ client }, history) => {
    for (const _ of [1, 2, 3]) await cart(client, history).change(() => [{ namespace: '/carts/0/added' }]);
  },
  'typed command': ({ client }, history) => {
    const rules = { initial: () => 0, evolve: { '/carts/{id}/added': (items) => items + 1 }, history };
    const typed = client.typed(events).aggregate(events.aggregate('/carts/{id}', rules), { id: 0 });
    return typed.change(() => [events.event('/carts/{id}/added', { id: 0 })]);
  },
  condition: ({ client }, history, event = added()) => client.produce(event, { expectNone: event.namespace, history }),
  'gRPC condition': (target, history) => claim(target, { allowPartial: history === 'partial' }),
  'HTTP condition': (target, history, event = added()) =>
    http(target, 'POST', '/events', event, {
      'append-condition': JSON.stringify({ globs: [event.namespace], history }),
    }),
  'CLI condition': (target, history, { namespace } = added()) =>
    cli(
      target,
      `produce -n ${namespace} -d 1 --if-none ${namespace}${history ? ` --history ${history}` : ''}`,
      REFUSED.code,
    ),
};

for (const [name, use] of Object.entries(USES)) {
  test(`a stream with a limit refuses a ${name} from its first day, unless its history is partial`, async () => {
    const target = await newStream(WEEK);
    for (const history of [undefined, 'complete']) await assert.rejects(use(target, history), REFUSED);
    assert.equal((await target.client.stream()).events, 0);
    await use(target, 'partial');
    await target.client.setStream({ history: 'partial' });
    await use(target);
  });

  test(`a first limit must state the history after a ${name}, unless that was partial`, async () => {
    const [target, partial] = [await newStream(), await newStream()];
    await use(target);
    await assert.rejects(target.client.setStream(WEEK), UNCHOSEN);
    assert.equal((await target.client.stream()).settings.maxAgeMs, null);
    await target.client.setStream({ ...WEEK, history: 'complete' });
    await target.client.setStream({ maxEvents: 1000 });
    await use(target);

    await use(partial, 'partial');
    await partial.client.setStream(WEEK);
    await use(partial, 'partial');
    await assert.rejects(use(partial), REFUSED);
  });
}

test('HTTP, the CLI and a dry run refuse that first limit too', async () => {
  const target = await newStream();
  await USES.command(target);
  await assert.rejects(http(target, 'PATCH', '', WEEK), UNCHOSEN);
  await assert.rejects(http(target, 'POST', '/retention/preview', WEEK), UNCHOSEN);
  await assert.rejects(cli(target, 'stream set --max-age 7d', UNCHOSEN.code), UNCHOSEN);
  await target.client.setStream({ maxAgeMs: null, deadLetters: true });
  await cli(target, 'stream set --max-age 7d --history partial', '');
  await target.client.setStream({ history: null });
  await USES.command(target);
});

test('a chosen history, a removed limit or a position makes the calls work', async () => {
  await USES.command(await newStream({ ...WEEK, history: 'complete' }));
  const target = await newStream(WEEK);
  const { id } = await target.client.produce(added());
  await target.client.produce(added(), { expectNone: '/carts/0/*', after: id });
  await claim(target, { after: id });
  await target.client.projection('totals').create();
  await target.client.setStream({ maxAgeMs: null });
  await USES.command(target);
  await assert.rejects(target.client.setStream(WEEK), UNCHOSEN);
});

test('a new stream whose history is null has not chosen one', async () => {
  await assert.rejects(USES.command(await newStream({ ...WEEK, history: null })), REFUSED);
});

test('the conditions of a generated client count for its first limit', async () => {
  const target = await newStream();
  await claim(target, {});
  const settings = { ...proto.StreamSettings.decode(new Uint8Array(0)), ...WEEK };
  const request = { stream: target.stream, settings };
  await assert.rejects(
    generatedClient(target.node.address)(proto.StreamServiceDefinition, 'setStream', request),
    UNCHOSEN,
  );
});

test('the default stream refuses the calls once it has a limit', async () => {
  await admin.produce(added());
  await admin.setStream(WEEK);
  await assert.rejects(USES.command({ client: admin }), REFUSED);
});
