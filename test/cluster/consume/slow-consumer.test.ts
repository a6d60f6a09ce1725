import assert from 'node:assert/strict';
import { type ClientHttp2Session, connect } from 'node:http2';
import { test } from 'node:test';
import { proto } from '../../../src/codecs/index.ts';
import { readRequest } from '../../support/fakes/read-request.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import {
  append,
  type ClusterNode,
  type EventClient,
  newEvent,
  readThrough,
} from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const KiB = 1024;
const MiB = 1024 * KiB;
const BATCHES = 160;
const EVENTS_PER_BATCH = 2;
const EVENT_BYTES = 128 * KiB;
const EVENTS = BATCHES * EVENTS_PER_BATCH;
const STALLED_READERS = 32;
/** A node that buffered all unread events for each stalled reader would need 1.25 GiB. */
const GROWTH_MAX_BYTES = 300 * MiB;

test(
  'stalled readers cost a node little memory and do not delay other clients',
  withReadyCluster({ args: ['--max-cache-memory', '8MiB'] }, async (cluster, context) => {
    const node = cluster.node(2);
    const client = node.connect();
    const stalled: ClientHttp2Session[] = [];
    try {
      const data = Buffer.alloc(EVENT_BYTES, 'x');
      const batch = Array.from({ length: EVENTS_PER_BATCH }, () => newEvent({ namespace: '/large', data }));
      for (let sent = 0; sent < BATCHES; sent++) await append(client, batch);
      // Reads once first, so that the baseline includes the fixed cost of serving reads.
      assert.equal((await readThrough(client)).length, EVENTS);
      const before = await residentBytes(node);
      const sentBefore = await metric(node, 'flotilla_events_out_total');
      for (let reader = 0; reader < STALLED_READERS; reader++) {
        // Mixes bounded reads with tails, and packed batches with plain events.
        stalled.push(readNothing(node, { tail: reader % 2 === 0, packed: reader % 4 < 2 }));
      }
      await until(
        'the node serves all readers',
        async () => (await metric(node, 'flotilla_read_streams')) === STALLED_READERS,
      );
      await othersAreServed(cluster, client, data);
      const sent = (await metric(node, 'flotilla_events_out_total')) - sentBefore;
      const growth = (await residentBytes(node)) - before;
      const inWords = `${Math.round(before / MiB)} MiB + ${Math.round(growth / MiB)} MiB, ${sent} events in flight`;
      context.diagnostic(`${STALLED_READERS} stalled readers: ${inWords}`);
      assert.ok(growth < GROWTH_MAX_BYTES, inWords);
      assert.ok(sent < (STALLED_READERS * EVENTS) / 4, inWords);
    } finally {
      for (const session of stalled) session.destroy();
      client.close();
    }
    await until('all reads have ended', async () => (await metric(node, 'flotilla_read_streams')) === 0);
  }),
);

test(
  'an unread tail buffers only a few megabytes in the client, even with the largest batches',
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    const client = cluster.client();
    const batch = Array.from({ length: 15 }, () => ({ namespace: '/large', data: Buffer.alloc(MiB, 'x') }));
    for (let sent = 0; sent < 3; sent++) await client.append(batch);
    const tail = client.tail();
    await tail.next();
    const node = cluster.node(1);
    let sent = -1;
    await until('the node has stopped sending', async () => {
      const before = sent;
      sent = await metric(node, 'flotilla_events_out_total');
      return sent === before;
    });
    context.diagnostic(`${sent} events of 1 MiB were sent`);
    for (let read = 1; read < 45; read++) assert.equal((await tail.next()).value?.counter, read + 1);
    await tail.return();
    assert.ok(sent < 15, `${sent} MiB are buffered or in flight`);
  }),
);

/** Starts a reader that accepts only HTTP/2's initial flow control window of 64 KiB. */
function readNothing(node: ClusterNode, request: Partial<proto.ReadRequest>): ClientHttp2Session {
  const session = connect(`http://${node.address}`);
  // The session is destroyed at the end of the test.
  session.on('error', () => undefined);
  const stream = session.request({
    ':method': 'POST',
    ':path': '/flotilla.v1.EventService/Read',
    'content-type': 'application/grpc',
    te: 'trailers',
  });
  stream.on('error', () => undefined);
  const message = proto.ReadRequest.encode(readRequest(request)).finish();
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.byteLength, 1);
  stream.end(Buffer.concat([prefix, message]));
  return session;
}

async function othersAreServed(cluster: Cluster, client: EventClient, data: Buffer): Promise<void> {
  for (let round = 1; round <= 8; round++) {
    await append(client, [newEvent({ namespace: '/more', data })]);
    assert.equal((await readThrough(client, { glob: '/more' })).length, round);
  }
  const { code, stdout } = await cluster.command(cluster.node(2), ['consume', '-n', '/large', '--limit', '16']);
  assert.equal(code, 0);
  assert.ok(stdout.length > 16 * EVENT_BYTES);
}

async function residentBytes(node: ClusterNode): Promise<number> {
  return await metric(node, 'process_resident_memory_bytes');
}

async function metric(node: ClusterNode, name: string): Promise<number> {
  const answer = await node.http('/metrics');
  const value = new RegExp(`^${name} ([0-9.e+]+)$`, 'm').exec(answer?.text ?? '')?.[1];
  assert.ok(value !== undefined, `${name} is not among the metrics`);
  return Number(value);
}
