import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { crc32 } from 'node:zlib';
import type { Event, FlotillaClient } from '../../../src/client/index.ts';
import { compressBody, type PackedBody, packBody, type proto } from '../../../src/codecs/index.ts';
import { isCompressed } from '../../../src/event/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { batchesFrom } from '../../support/clients/stored-batches.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const cluster = await Cluster.plan({ isEmbedded: true, args: ['--webhook-allow', '127.0.0.1/32'] });
const CALL = { timeoutMs: 20_000 };

/** Half of the events share a namespace and are read from the log. The index copies the others. */
const EVENTS = Array.from({ length: 200 }, (_, n) => ({
  namespace: n % 2 === 0 ? '/bulk' : `/orders/${n % 50}`,
  data: JSON.stringify({ n, note: `note ${n} `.repeat(n === 100 ? 5000 : 40) }),
}));
const dataOf = (events: readonly { data: string }[]): string[] => events.map(({ data }) => data);
const ALL = dataOf(EVENTS);
const SEVENTH = dataOf(EVENTS.filter(({ namespace }) => namespace === '/orders/7'));
/** Skips the header line, which has no data. */
const dataOfDump = (text: string): string[] =>
  text
    .trim()
    .split('\n')
    .flatMap((line) => JSON.parse(line).data ?? []);
const client = cluster.client({ compression: true });
let ids: string[] = [];

async function textsOf(events: AsyncIterable<Event>): Promise<string[]> {
  const texts: string[] = [];
  for await (const event of events) texts.push(event.text());
  return texts;
}

async function newStream(stream: string): Promise<FlotillaClient> {
  await client.createStream(stream);
  return client.forStream(stream);
}

async function areCompressed(stream: string, node = cluster.node(1)): Promise<boolean[]> {
  return (await batchesFrom(node, stream)).map(({ body }) => isCompressed(body));
}

async function appendAt(actor: number, stream: string, packed: PackedBody, producer?: proto.ProducerStamp) {
  const raw = cluster.node(actor).connect();
  const request = {
    stream,
    events: [],
    packed,
    producer,
    idempotencyKey: '',
    contentDigest: undefined,
    job: undefined,
    conditions: [],
  };
  return (await raw.unary('append', request, CALL).finally(() => raw.close())).receipt?.firstId;
}

const bodyOf = (count: number, fill = 'text'): PackedBody =>
  packBody(Array.from({ length: count }, () => ({ namespace: '/a', data: Buffer.alloc(10_000, fill) })));

before(async () => {
  await cluster.start();
  for (const node of cluster.nodes)
    await until('version 4 is active', async () => (await node.clusterStatus()).activeVersion >= 4);
  ids = (await client.append(EVENTS)).ids();
});
after(() => cluster.close());

test("every replica serves a client's first batch in compressed form", async () => {
  for (const node of cluster.nodes) assert.deepEqual(await areCompressed('default', node), [true]);
});

test('reads, filters and gets return the original data', async () => {
  assert.deepEqual(await textsOf(cluster.client().read()), ALL);
  assert.deepEqual(await textsOf(client.read({ backwards: true })), ALL.toReversed());
  assert.deepEqual(await textsOf(client.read({ startAfter: ids[98], limit: 3 })), ALL.slice(99, 102));
  assert.deepEqual(await textsOf(client.read({ glob: '/orders/7' })), SEVENTH);
  assert.deepEqual(await textsOf(client.read({ glob: '/bulk', latest: true })), [ALL[198]]);
  assert.deepEqual(await textsOf(client.read({ where: ['data.n >= 150'] })), ALL.slice(150));
  assert.deepEqual(await Promise.all(ids.map(async (id) => (await client.get(id))?.text())), ALL);
});

test('plain gRPC and HTTP readers get plain events', async () => {
  assert.deepEqual(dataOf(await cluster.node(2).dump()), ALL);
  const page = await cluster.node(2).http('/v1/streams/default/events?limit=1000');
  assert.deepEqual(dataOf(JSON.parse(page?.text ?? '').events), ALL);
});

test('consumer groups and webhooks receive compressed events, including scheduled ones', async (t) => {
  const jobs = await newStream('jobs');
  const receiver = await Receiver.start();
  t.after(() => receiver.stop());
  await jobs.webhook('hook').create({ url: receiver.url, glob: '/orders/7', start: 'beginning' });
  await jobs.append(EVENTS.map((event, n) => (n < 100 ? event : { ...event, delayMs: 50 })));
  assert.deepEqual(await areCompressed('jobs'), [true]);
  // A new stream may move to its preferred leader, which redelivers the events in flight.
  const delivered = new Set<string>();
  for await (const { event } of jobs.group('all', { glob: '/**/*' }).deliveries())
    if (delivered.add(event.text()).size === ALL.length) break;
  assert.deepEqual(delivered, new Set(ALL));
  const received = () => [...new Set(receiver.requests.map(({ body }) => JSON.parse(body).data))];
  await until('the webhook has its events', () => received().length >= SEVENTH.length);
  assert.deepEqual(received(), SEVENTH);
});

test('schemas and conditions apply to compressed batches', async () => {
  const checked = await newStream('checked');
  await checked.setStream({ schemas: { '/**': { properties: { n: { maximum: 198 } } } } });
  await assert.rejects(checked.append(EVENTS), { code: 'SCHEMA_VIOLATION', message: /events\[199\]/ });
  const appendOnce = () => checked.append(EVENTS.slice(0, 199), { expectNone: '/bulk' });
  await appendOnce();
  await assert.rejects(appendOnce(), { code: 'CONDITION_FAILED' });
  assert.deepEqual(await areCompressed('checked'), [true]);
  await checked.setStream({ deadLetters: true });
  await checked.append(EVENTS);
  assert.deepEqual(await textsOf(checked.read({ glob: '/$dead/**' })), [ALL[199]]);
});

test('a retry is deduplicated whether or not it is compressed', async () => {
  await (await newStream('retried')).produce({ namespace: '/a' });
  const [plain, compressed] = [bodyOf(3), compressBody(bodyOf(3))];
  const stamp = { producerId: 7, epoch: 1, incarnation: '', firstSentMsAgo: 0, bornAfter: 0 };
  const send = (actor: number, sequence: number, body: PackedBody) =>
    appendAt(actor, 'retried', body, { ...stamp, sequence });
  assert.equal(await send(1, 1, plain), await send(2, 1, compressed));
  assert.equal(await send(2, 2, compressed), await send(3, 2, plain));
  await assert.rejects(send(1, 2, compressBody(bodyOf(3, 'else'))), { code: 'SEQUENCE_REUSED' });
  assert.deepEqual(await areCompressed('retried'), [false, false, true]);
});

test('a corrupt block is rejected in small and large batches, and nothing is appended', async () => {
  const reader = await newStream('refused');
  await reader.produce({ namespace: '/first' });
  for (const count of [3, 500]) {
    const valid = compressBody(bodyOf(count));
    const body = Buffer.from(valid.body).fill(0xff, valid.body.length - 12, valid.body.length - 4);
    const corrupt = { body, count, checksum: crc32(body) };
    await assert.rejects(appendAt(1, 'refused', corrupt), { code: 'INVALID_ARGUMENT', message: /compress/ });
    await appendAt(1, 'refused', valid);
  }
  assert.deepEqual(await textsOf(reader.read({ glob: '/a' })), new Array(503).fill('text'.repeat(2500)));
});

test('batches that expand greatly keep their order and can be scanned', async () => {
  const large = await newStream('large');
  const data = Array.from({ length: 8 }, (_, n) => JSON.stringify({ n, note: 'x'.repeat(n % 2 ? 300_000 : 900_000) }));
  await Promise.all(data.map((each) => large.produce({ namespace: '/a', data: each })));
  assert.deepEqual(await areCompressed('large'), new Array(8).fill(true));
  assert.deepEqual(await textsOf(large.read({ where: ['data.n >= 2'] })), data.slice(2));
  assert.deepEqual(await textsOf(large.read({ backwards: true })), data.toReversed());
});

test('backup, restore, dump and salvage keep compressed events', async () => {
  const backup = join(dirname(cluster.dataDir), 'backup');
  for (const args of [
    ['backup', backup],
    ['restore', backup, '--into', 'restored'],
  ]) {
    const { code, stderr } = await cluster.command(cluster.node(1), args);
    assert.equal(code, 0, stderr);
  }
  assert.deepEqual(await areCompressed('restored'), [true]);
  assert.deepEqual(await textsOf(cluster.client({ stream: 'restored' }).read()), ALL);
  const node = cluster.node(3);
  await node.kill('SIGTERM');
  const source = ['-d', cluster.dataDir, '-A', String(node.actor), '--stream', 'default'];
  for (const command of ['dump', 'salvage']) {
    const { code, stdout, stderr } = await flotilla([command, ...source]);
    assert.equal(code, 0, stderr);
    assert.deepEqual(dataOfDump(stdout), ALL);
  }
});
