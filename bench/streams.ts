/**
 * Creates many streams and leaves them idle. Measures their cost, a restart, and the failover after killing the node
 * that leads the most. CPU time depends little on the machine's load. The other times do, so each line includes the
 * load average.
 */
import assert from 'node:assert/strict';
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, startCluster } from './harness/cluster.ts';
import { print, sum } from './harness/figures.ts';
import { repeat } from './harness/load.ts';
import type { NodeProcess } from './harness/node-process.ts';
import { count, defineBenchmark, type Settings, seconds } from './harness/options.ts';

const OPTIONS = {
  streams: count('streams to create', 1000),
  nodes: count('nodes in the cluster; the failover needs three', 3),
  seconds: seconds('the duration of the idle measurement', 120),
  // JIT compilation must finish, and so must the garbage collections after a burst, the last of which runs 40 s later.
  pause: seconds('seconds to wait before it', 60),
};

const CREATED_AT_ONCE = 8;
const POLL_MS = 50;
const SETTLED_WITHIN_MS = 180_000;

type Counts = Readonly<Record<'groups' | 'quiesced' | 'led' | 'leaderless', number>>;
type Condition = (counts: readonly Counts[]) => boolean;

const report = (row: object): void => print({ ...row, load: loadavg()[0] });
const since = (startMs: number): number => performance.now() - startMs;
const allHaveQuiesced: Condition = (counts) => counts.every(({ groups, quiesced }) => groups === quiesced);

export const benchmark = defineBenchmark('Many idle streams', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const { streams } = settings;
  const allAreLed: Condition = (counts) =>
    counts.every(({ leaderless }) => leaderless === 0) && sum(counts.map(({ led }) => led)) === streams + 1;
  await using cluster = await startCluster(settings);
  const { nodes } = cluster;
  await create(cluster, streams);
  await untilAll(nodes, allHaveQuiesced);
  await sleep(1000 * settings.pause);
  const perNode = await Promise.all(nodes.map((node) => percentOfACore(node, settings.seconds)));
  report({
    idle: streams,
    percentOfACore: sum(perNode),
    perNode,
    residentMiB: nodes.map((node) => node.residentMiB()),
    openFiles: nodes.map((node) => node.openFiles()),
  });

  const [first] = nodes;
  assert.ok(first !== undefined);
  await first.stop('SIGTERM');
  const restartMs = performance.now();
  await first.restart();
  report({ restarted: streams, readyMs: since(restartMs), processorMs: first.cpuTimeUs() / 1000 });
  await untilAll(nodes, (counts) => allAreLed(counts) && allHaveQuiesced(counts));
  if (nodes.length < 3) return;

  const led = (await Promise.all(nodes.map(countsOf))).map((counts) => counts.led);
  const lost = led.indexOf(Math.max(...led));
  await nodes[lost]?.stop('SIGKILL');
  report({ killed: streams, led: led[lost], ledAgainMs: await untilAll(nodes.toSpliced(lost, 1), allAreLed) });
}

async function create(cluster: Cluster, streams: number): Promise<void> {
  await using client = cluster.connect();
  const startMs = performance.now();
  const startUs = cluster.cpuTimeUs();
  let left = streams;
  const createOne = () => client.createStream(`stream-${left--}`);
  const { completed } = await repeat(createOne, CREATED_AT_ONCE, () => left === 0);
  report({ created: completed, ms: since(startMs), processorMs: (cluster.cpuTimeUs() - startUs) / 1000 });
}

async function percentOfACore(node: NodeProcess, durationSeconds: number): Promise<number> {
  const startUs = node.cpuTimeUs();
  await sleep(1000 * durationSeconds);
  return (node.cpuTimeUs() - startUs) / durationSeconds / 10_000;
}

async function countsOf(node: NodeProcess): Promise<Counts> {
  const lines = (await node.metrics()).split('\n');
  const read = (metric: string): number => Number(lines.find((line) => line.startsWith(`${metric} `))?.split(' ')[1]);
  return {
    groups: read('flotilla_raft_groups'),
    quiesced: read('flotilla_raft_quiesced_groups'),
    led: read('flotilla_streams{role="leader"}'),
    leaderless: read('flotilla_streams_without_leader'),
  };
}

/** Returns the milliseconds until the condition holds. */
async function untilAll(nodes: readonly NodeProcess[], isTrue: Condition): Promise<number> {
  for (const startMs = performance.now(); ; await sleep(POLL_MS)) {
    const counts = await Promise.all(nodes.map(countsOf));
    if (isTrue(counts)) return since(startMs);
    if (since(startMs) > SETTLED_WITHIN_MS)
      throw new Error(`the cluster did not settle within ${SETTLED_WITHIN_MS} ms: ${JSON.stringify(counts)}`);
  }
}
