/** Tests producers that append one batch and exit, in far greater numbers than a stream's producer table holds. */
import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { type ClusterNode, newEvent } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';

const ONE_SHOTS = 70_000;
/** The number of producers that share one gRPC stream. The node identifies a producer only by its stamp. */
const ONE_SHOTS_PER_CALL = 5000;
/** The number of one-shot producers that use a real client and a separate connection. */
const CLIENTS = 100;
const STATE_BYTES_MAX = 8 * 1024 * 1024;
/**
 * The minimum checkpoint size per producer. A smaller checkpoint would mean that it was written before the table was
 * full.
 */
const PRODUCER_BYTES_MIN = 20;
/** The base for ids that resemble the random ones that clients generate. */
const FIRST_ID = 2 ** 52;

interface OneShot {
  readonly stamp: proto.ProducerStamp;
  readonly events: proto.NewEvent[];
}

function oneShot(number: number, firstSentMsAgo = 0): OneShot {
  const producerId = FIRST_ID + Math.imul(number, 0x9e3779b1);
  return {
    stamp: { producerId, epoch: 1, sequence: 1, incarnation: '', firstSentMsAgo, bornAfter: 0 },
    events: [newEvent({ namespace: '/once', data: Buffer.from(`one-shot ${number}`) })],
  };
}

/** Appends a one-shot producer's event and returns its id. Throws if it is rejected. */
async function append(node: ClusterNode, { stamp, events }: OneShot): Promise<string> {
  const client = node.connect();
  try {
    const { receipt } = await client.unary('append', {
      stream: '',
      events,
      conditions: [],
      packed: undefined,
      idempotencyKey: '',
      contentDigest: undefined,
      job: undefined,
      producer: stamp,
    });
    return receipt?.firstId ?? '';
  } finally {
    client.close();
  }
}

/** Appends `count` one-shot batches, numbered from `from`, and asserts that all are accepted. */
async function appendMany(node: ClusterNode, from: number, count: number): Promise<void> {
  const client = node.connect();
  const call = client.duplex('produce');
  let receipts = 0;
  const received = call.receive(({ outcome }) => {
    assert.notEqual(outcome?.$case, 'failure', JSON.stringify(outcome));
    if (outcome?.$case === 'receipt') receipts++;
    return undefined;
  });
  for (let number = from; number < from + count; number++) {
    const { stamp, events } = oneShot(number);
    await call.send({
      requestId: String(number + 1),
      stream: '',
      events,
      conditions: [],
      packed: undefined,
      idempotencyKey: '',
      contentDigest: undefined,
      job: undefined,
      producer: stamp,
    });
  }
  call.end();
  await received;
  client.close();
  assert.equal(receipts, count);
}

/** Returns the size of the stream's encoded state, measured as the node's largest checkpoint. */
function stateBytes(cluster: Cluster, node: ClusterNode): number {
  const files = readdirSync(join(cluster.dataDir, `node-${node.actor}`), { recursive: true, encoding: 'utf8' });
  const checkpoints = files.filter((file) => file.endsWith('checkpoint'));
  const bytes = checkpoints.map(
    (file) => statSync(join(cluster.dataDir, `node-${node.actor}`, file), { throwIfNoEntry: false })?.size ?? 0,
  );
  return Math.max(0, ...bytes);
}

async function leads(cluster: Cluster, node: ClusterNode): Promise<void> {
  await until(`node ${node.actor} leads`, async () => {
    if ((await node.status())?.role === proto.NodeRole.LEADER) return true;
    await cluster
      .client()
      .transferLeadership(node.actor)
      .catch(() => undefined);
    return false;
  });
}

test(
  'after 70,000 one-shot producers, the state is small, replicated, and still prevents duplicates',
  withReadyCluster({ args: ['--segment-bytes', '1MiB', '--max-events', '1000'] }, async (cluster, context) => {
    const [away] = await cluster.followers();
    const leader = await cluster.leader();
    assert.ok(away !== undefined);
    const beginMs = performance.now();
    await append(leader, oneShot(0));
    await away.kill('SIGKILL');
    for (let from = 1; from < ONE_SHOTS; from += ONE_SHOTS_PER_CALL)
      await appendMany(leader, from, Math.min(ONE_SHOTS_PER_CALL, ONE_SHOTS - from));
    context.diagnostic(`${ONE_SHOTS} one-shots: ${Math.round(performance.now() - beginMs)} ms`);
    const last = oneShot(ONE_SHOTS);
    const lastId = await append(leader, last);
    let events = ONE_SHOTS + 1;

    /** Counts events by their ids, because retention deletes old ones. */
    const requireEachOnce = async (node: ClusterNode): Promise<void> => {
      assert.equal(await append(node, last), lastId, 'a known producer gets its original id');
      const forgotten = oneShot(0, Math.ceil(performance.now() - beginMs));
      await assert.rejects(append(node, forgotten), { code: 'PRODUCER_EXPIRED' });
      const client = new FlotillaClient({ hosts: node.address });
      const { eventId } = await client.produce({ namespace: '/new', data: 'new' });
      await client.close();
      events++;
      assert.equal(eventId.counter, events, 'nothing else was appended');
    };
    await requireEachOnce(leader);

    const fullMs = performance.now();
    for (let number = 0; number < CLIENTS; number++) {
      await using client = new FlotillaClient({ hosts: leader.address });
      const { eventId } = await client.produce({ namespace: '/client', data: 'one-shot' });
      events++;
      assert.equal(eventId.counter, events);
    }
    context.diagnostic(`${CLIENTS} clients with a full table: ${Math.round(performance.now() - fullMs)} ms`);

    const client = cluster.client();
    for (const node of cluster.running)
      await until('a checkpoint holds the full table', async () => {
        if (stateBytes(cluster, node) >= LIMITS.producers * PRODUCER_BYTES_MIN) return true;
        const { count } = await client.append([{ namespace: '/filler', data: Buffer.alloc(512 * 1024) }]);
        events += count;
        return false;
      });
    cluster.assertNoEventLoopStalls();

    await Promise.all(cluster.running.map((node) => node.kill('SIGKILL')));
    const startMs = performance.now();
    await cluster.start();
    context.diagnostic(`all nodes are ready again after ${Math.round(performance.now() - startMs)} ms`);
    await until('the restarted node has received a snapshot', async () =>
      /^flotilla_peer_messages_received_total\{type="snapshot"\} [1-9]/m.test(
        (await away.http('/metrics'))?.text ?? '',
      ),
    );
    for (const node of cluster.nodes) await requireEachOnce(node);
    await leads(cluster, away);
    await requireEachOnce(away);
    const dump = await cluster.equalDumps();
    assert.ok(
      dump.every(({ data }) => data !== 'one-shot 0'),
      'the evicted producer appended no duplicate',
    );
    const bytes = cluster.nodes.map((node) => stateBytes(cluster, node));
    context.diagnostic(`the state takes ${bytes.join(', ')} bytes`);
    for (const each of bytes) assert.ok(each > 0 && each < STATE_BYTES_MAX, `${each} bytes`);
  }),
);
