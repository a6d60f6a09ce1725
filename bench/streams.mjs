// Usage: npm run setup && node bench/streams.mjs [STREAMS [NODES]] (default: 1000 3)
// Runs local nodes with STREAMS idle streams, each replicated on every node. Prints JSON lines with:
// - the time to create the streams
// - each idle node's CPU usage (as a share of one core, over BENCH_SECONDS, default 120), memory and open files
// - the time until a restarted node is ready
// - the time until every stream has a leader again, after killing the node that leads the most
// CPU time depends little on the machine's load. The other times do, so each line includes the load average.
import { readdirSync, readFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { processorTimeUs, startCluster } from './cluster.mjs';

const STREAMS = Number(process.argv[2] ?? 1000);
const POSITIONS = Array.from({ length: Number(process.argv[3] ?? 3) }, (_, position) => position);
const SECONDS = Number(process.env.BENCH_SECONDS ?? 120);
const PORT_BASE = Number(process.env.BENCH_PORT ?? 7400);
const CREATED_AT_ONCE = 8;
/**
 * Time for JIT compilation to finish and for the garbage collections after a burst, the last of which runs 40 s later.
 */
const SETTLE_MS = 60_000;
const POLL_MS = 50;
const SETTLED_WITHIN_MS = 180_000;

const print = (row) => process.stdout.write(`${JSON.stringify({ ...row, load: Math.round(loadavg()[0]) })}\n`);
const since = (startMs) => Math.round(performance.now() - startMs);
const httpPort = (position) => PORT_BASE + position + 1000;

async function create(client) {
  const names = Array.from({ length: STREAMS }, (_, n) => `stream-${n + 1}`);
  const work = async () => {
    for (let name = names.pop(); name !== undefined; name = names.pop()) await client.createStream(name);
  };
  await Promise.all(Array.from({ length: CREATED_AT_ONCE }, work));
}

/** Reads the Raft group and stream counts from a node's metrics. */
async function figuresOf(position) {
  const text = await (await fetch(`http://127.0.0.1:${httpPort(position)}/metrics`)).text();
  const read = (metric) =>
    Number(
      text
        .split('\n')
        .find((line) => line.startsWith(`${metric} `))
        ?.split(' ')[1],
    );
  return {
    groups: read('flotilla_raft_groups'),
    quiesced: read('flotilla_raft_quiesced_groups'),
    led: read('flotilla_streams{role="leader"}'),
    leaderless: read('flotilla_streams_without_leader'),
  };
}

async function untilAll(positions, isTrue) {
  const startMs = performance.now();
  for (;;) {
    const figures = await Promise.all(positions.map(figuresOf));
    if (isTrue(figures)) return since(startMs);
    if (since(startMs) > SETTLED_WITHIN_MS)
      throw new Error(
        `the cluster did not reach the expected state within ${SETTLED_WITHIN_MS} ms: ${JSON.stringify(figures)}`,
      );
    await sleep(POLL_MS);
  }
}

const allAreLed = (figures) =>
  figures.every(({ leaderless }) => leaderless === 0) && figures.reduce((sum, { led }) => sum + led, 0) === STREAMS + 1;
const allHaveQuiesced = (figures) => figures.every(({ groups, quiesced }) => groups === quiesced);

function residentMiB({ pid }) {
  return Math.round(Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]) / 1024);
}

async function measureIdle({ children }) {
  await sleep(SETTLE_MS);
  const before = children.map((child) => processorTimeUs([child]));
  await sleep(SECONDS * 1000);
  const percent = children.map((child, at) => (processorTimeUs([child]) - before[at]) / SECONDS / 10_000);
  print({
    idle: STREAMS,
    percentOfACore: Number(percent.reduce((sum, each) => sum + each, 0).toFixed(2)),
    perNode: percent.map((each) => Number(each.toFixed(2))),
    residentMiB: children.map(residentMiB),
    openFiles: children.map(({ pid }) => readdirSync(`/proc/${pid}/fd`).length),
  });
}

async function killMostLeading(cluster) {
  const led = (await Promise.all(POSITIONS.map(figuresOf))).map((figures) => figures.led);
  const lost = led.indexOf(Math.max(...led));
  await cluster.kill(lost, 'SIGKILL');
  const others = POSITIONS.filter((position) => position !== lost);
  print({ killed: STREAMS, led: led[lost], ledAgainMs: await untilAll(others, allAreLed) });
}

const cluster = await startCluster({ portBase: PORT_BASE, size: POSITIONS.length });
try {
  const client = new FlotillaClient({ hosts: cluster.hosts });
  const startMs = performance.now();
  const startUs = processorTimeUs(cluster.children);
  await create(client);
  print({
    created: STREAMS,
    ms: since(startMs),
    processorMs: Math.round((processorTimeUs(cluster.children) - startUs) / 1000),
  });
  await client.close();
  await untilAll(POSITIONS, allHaveQuiesced);
  await measureIdle(cluster);

  await cluster.kill(0, 'SIGTERM');
  const restartMs = performance.now();
  cluster.restart(0);
  await cluster.ready(0);
  print({
    restarted: STREAMS,
    readyMs: since(restartMs),
    processorMs: Math.round(processorTimeUs([cluster.children[0]]) / 1000),
  });
  await untilAll(POSITIONS, (figures) => allAreLed(figures) && allHaveQuiesced(figures));
  if (POSITIONS.length > 1) await killMostLeading(cluster);
} finally {
  await cluster.stop();
}
