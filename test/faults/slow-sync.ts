/**
 * Simulates occasionally slow disks by delaying the fsync calls of running nodes with Debian's strace. A node then
 * learns that records are committed long before they reach its own disk.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../src/client/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import type { Cluster } from '../support/processes/cluster.ts';
import { type ClusterNode, type DumpedEvent, readThrough } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';

/** Each round uses the next value. */
const DELAYS_MS = [50, 100, 200, 400, 1000];
const SLOW_NODES = [1, 2, 3];
const ROUND_MS = 30_000;
/** Records are synced with `fdatasync`, and the files of a new segment with `fsync`. */
const CALLS = 'fdatasync,fsync';
/** Every nth sync call of a thread is delayed. */
const EVERY = 7;
const TAILED = 'b';
const GLOB = `/w/plain/${TAILED}*`;
const NAMES = ['a', TAILED];
const WORKERS = 4;
/**
 * Fills a 1 MiB segment at least once per second, because bugs are most likely while one is sealed and the next
 * started.
 */
const FILLER = { namespace: '/w/filler', data: 'x'.repeat(60_000) };
/** The response timeout: longer than the slowest disk here needs for one event, and shorter than any client timeout. */
const ANSWER_MS = 20_000;
/** Producers are throttled so that each node's log stays below this size, however long the run is. */
const LOG_BYTES = 3e9;
/** The timeout for reading a whole log of that size. */
const WHOLE_READ_MS = 600_000;
const RECEIPTS = 12;
const HELD_MS = 700;

type Print = (row: Record<string, unknown>) => void;

/** Runs `action` while every nth sync call (n = `every`) of each thread of these nodes is delayed by `delayMs`. */
async function whileSlow<Result>(
  nodes: readonly ClusterNode[],
  delayMs: number,
  every: number,
  action: () => Promise<Result>,
): Promise<Result> {
  const tracers = nodes.map((node) => slowDown(node, delayMs, every));
  try {
    await Promise.all(tracers.map(({ attached }) => attached));
    return await action();
  } finally {
    for (const { process, ended } of tracers) {
      process.kill('SIGINT');
      await ended;
    }
  }
}

interface Tracer {
  readonly process: ChildProcess;
  readonly attached: Promise<unknown>;
  readonly ended: Promise<unknown>;
}

function slowDown(node: ClusterNode, delayMs: number, every: number): Tracer {
  const inject = `inject=${CALLS}:delay_exit=${delayMs * 1000}:when=${every}+${every}`;
  const tracer = spawn(
    'strace',
    ['-f', '-p', String(node.pid), '-e', `trace=${CALLS}`, '-e', inject, '-o', '/dev/null'],
    {
      stdio: ['ignore', 'ignore', 'pipe'],
    },
  );
  let said = '';
  tracer.stderr.setEncoding('utf8').on('data', (text: string) => {
    said += text;
  });
  const attached = until(`strace has attached to node ${node.actor}`, () => /attached/.test(said), {
    timeoutMs: ANSWER_MS,
    state: () => said,
  });
  return { process: tracer, attached, ended: once(tracer, 'close') };
}

/** Tails one node and collects the ids of the events that match the glob. */
class GlobTail {
  readonly ids: string[] = [];
  private readonly client: FlotillaClient;
  readonly ended: Promise<void>;

  constructor(cluster: Cluster, node: ClusterNode) {
    this.client = cluster.client({ hosts: [node.address] });
    this.ended = this.follow();
    // A failure is reported when the promise is awaited.
    this.ended.catch(() => undefined);
  }

  private async follow(): Promise<void> {
    for await (const event of this.client.tail({ glob: GLOB })) {
      assert.ok(event.namespace.startsWith(`/w/plain/${TAILED}`), `${event.namespace} does not match the glob`);
      this.ids.push(event.id);
    }
  }
}

/**
 * Runs rounds of load on nodes with slow syncs, with a filtered tail on each node. Then checks each tail's events
 * against the stream.
 */
export async function slowSync(cluster: Cluster, rounds: number, print: Print): Promise<void> {
  await cluster.start();
  await receiptsAwaitTheSecondSync(cluster, print);
  const client = cluster.client({ timeoutMs: 30_000 });
  const periodMs = (rounds * ROUND_MS * NAMES.length * WORKERS * FILLER.data.length) / LOG_BYTES;
  const append: ConstructorParameters<typeof RecordedProducers>[0] = async (event) => {
    const [receipt] = await Promise.all([client.append([event, FILLER]), sleep(periodMs)]);
    return receipt;
  };
  const producers = NAMES.map((name) => new RecordedProducers(append, { workers: WORKERS, name: `w/plain/${name}` }));
  const tails = cluster.nodes.map((node) => new GlobTail(cluster, node));
  for (let round = 1; round <= rounds; round++) {
    const delayMs = DELAYS_MS[(round - 1) % DELAYS_MS.length] ?? 0;
    // With fewer slow nodes, the commit index runs further ahead of them. If all nodes are slow, so is the leader.
    const nodes = cluster.nodes.slice(0, SLOW_NODES[(round - 1) % SLOW_NODES.length]);
    const slowest = await whileSlow(nodes, delayMs, EVERY, () => watch(cluster, producers, tails));
    const acknowledged = producers.reduce((sum, each) => sum + each.acknowledged.size, 0);
    const tailed = tails.map(({ ids }) => ids.length);
    print({ round, delayMs, nodes: nodes.length, acknowledged, tailed, slowestAnswerMs: Math.round(slowest) });
  }
  for (const each of producers) await each.stop();
  const [dump = [], ...others] = await Promise.all(cluster.nodes.map(withoutFillers));
  for (const other of others) assert.deepEqual(other, dump);
  for (const each of producers) each.verifyOwn(dump);
  await requireComplete(tails, dump);
  print({ events: dump.length, tailed: tails.map(({ ids }) => ids.length), lost: 0 });
}

/**
 * Checks throughout a round that every node responds, and that all tails and producers make progress. Returns the
 * longest response time.
 */
async function watch(
  cluster: Cluster,
  producers: readonly RecordedProducers[],
  tails: readonly GlobTail[],
): Promise<number> {
  let slowest = 0;
  for (const endMs = performance.now() + ROUND_MS; performance.now() < endMs;) {
    const before = tails.map(({ ids }) => ids.length);
    const beganMs = performance.now();
    for (const node of cluster.nodes) {
      assert.ok(node.running, `node ${node.actor} exited: ${JSON.stringify(node.exit)}`);
      await until(`node ${node.actor} responds`, async () => (await node.http('/livez'))?.status === 200, {
        timeoutMs: ANSWER_MS,
      });
    }
    slowest = Math.max(slowest, performance.now() - beganMs);
    for (const [position, tail] of tails.entries())
      await until(`the tail at node ${position + 1} advances`, () => tail.ids.length > (before[position] ?? 0), {
        timeoutMs: ANSWER_MS,
      });
    await Promise.all(producers.map((each) => each.progress(1)));
    await sleep(200);
  }
  return slowest;
}

/** Reads all events from a node, except for the fillers. */
async function withoutFillers(node: ClusterNode): Promise<DumpedEvent[]> {
  const client = node.connect();
  try {
    const request = { glob: '/w/plain/*', consistency: proto.Consistency.CONFIRMED };
    return await readThrough(client, request, WHOLE_READ_MS);
  } finally {
    client.close();
  }
}

async function requireComplete(tails: readonly GlobTail[], dump: readonly DumpedEvent[]): Promise<void> {
  const expected = dump.filter(({ namespace }) => namespace.startsWith(`/w/plain/${TAILED}`)).map(({ id }) => id);
  for (const [position, tail] of tails.entries()) {
    await until(`the tail at node ${position + 1} has caught up`, () => tail.ids.length >= expected.length);
    assert.deepEqual(tail.ids, expected, `the tail at node ${position + 1} has missing, reordered or extra events`);
  }
}

/**
 * Checks that a receipt waits for exactly a majority: for the second of three disks, whichever are slow, but not for
 * the third.
 */
async function receiptsAwaitTheSecondSync(cluster: Cluster, print: Print): Promise<void> {
  const leader = await cluster.leader();
  const followers = await cluster.followers();
  const [first, second] = followers;
  assert.ok(first !== undefined && second !== undefined, 'slow-sync requires three nodes');
  const held: readonly (readonly [string, readonly ClusterNode[], boolean])[] = [
    ['one follower', [first], false],
    ['the leader', [leader], false],
    ['both followers', followers, true],
    ['leader and follower', [leader, second], true],
  ];
  for (const [which, nodes, waits] of held) {
    const client = cluster.client({ hosts: [(which === 'the leader' ? first : leader).address], followLeader: false });
    await client.produce({ namespace: '/receipts' });
    const tookMs: number[] = [];
    await whileSlow(nodes, HELD_MS, 1, async () => {
      for (let receipt = 0; receipt < RECEIPTS; receipt++) {
        const beganMs = performance.now();
        await client.produce({ namespace: '/receipts' });
        tookMs.push(Math.round(performance.now() - beganMs));
      }
    });
    print({ held: which, tookMs });
    if (waits)
      assert.ok(Math.min(...tookMs) >= HELD_MS, `append acknowledged before a majority had synced (delayed: ${which})`);
    else assert.ok(Math.max(...tookMs) < HELD_MS, `append waited for a third disk (delayed: ${which})`);
  }
}
