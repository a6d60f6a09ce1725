// Usage: npm run setup && node bench/failover.mjs [ROUNDS]
// Measures failover on three local replicas, with eight writers that await each receipt. The leader is stopped and
// restarted ROUNDS times (default: 20) with SIGKILL, and then as often with SIGTERM. Prints JSON lines with:
//   nextMs   the time from the signal to the first receipt for a write sent after it
//   gapMs    the longest time without a receipt, from the signal until the new leader has accepted 200 events
//   beforeMs the same for the second before the signal, as a baseline without faults
// The summary includes the load average, because these figures are unreliable on a busy machine.
import { once } from 'node:events';
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const ROUNDS = Number(process.argv[2] ?? process.env.BENCH_ROUNDS ?? 20);
const PORT_BASE = Number(process.env.BENCH_PORT ?? 7300);
const WRITERS = 8;
const EVENTS_AFTERWARDS = 200;
const QUIET_MS = 1000;
const POLL_MS = 20;
const payload = Buffer.alloc(128, 65);

const round1 = (number) => Math.round(number * 10) / 10;

/** Writes continuously, and records the send time and the receipt time of each write. */
class Writers {
  receipts = [];
  stopped = false;

  constructor(client) {
    this.client = client;
    this.working = Promise.all(Array.from({ length: WRITERS }, () => this.work()));
  }

  async write() {
    const sentMs = performance.now();
    await this.client.produce({ namespace: '/failover', data: payload });
    this.receipts.push({ sentMs, atMs: performance.now() });
  }

  async work() {
    while (!this.stopped) await this.write();
  }

  begin() {
    this.receipts = [];
  }

  /** Returns the longest time without a receipt since `sinceMs`. */
  gapSince(sinceMs) {
    let lastMs = sinceMs;
    let longestMs = 0;
    for (const { atMs } of this.receipts) {
      longestMs = Math.max(longestMs, atMs - lastMs);
      lastMs = Math.max(lastMs, atMs);
    }
    return longestMs;
  }

  async stop() {
    this.stopped = true;
    await this.working;
  }
}

async function leaderOf(client) {
  for (;;) {
    const leader = (await client.status()).find(({ role }) => role === 'leader');
    if (leader !== undefined) return leader.actorId - 1;
    await sleep(POLL_MS);
  }
}

async function round(cluster, client, writers, signal) {
  const position = await leaderOf(client);
  writers.begin();
  const quietMs = performance.now();
  await sleep(QUIET_MS);
  const beforeMs = writers.gapSince(quietMs);
  writers.begin();
  const ended = once(cluster.children[position], 'exit');
  cluster.children[position].kill(signal);
  const signalMs = performance.now();
  // All writers may be blocked on earlier writes, so send a new one now.
  await Promise.all([ended, writers.write()]);
  const goal = writers.receipts.length + EVENTS_AFTERWARDS;
  while (writers.receipts.length < goal) await sleep(POLL_MS);
  const next = writers.receipts.find(({ sentMs }) => sentMs >= signalMs);
  const figures = {
    nextMs: round1(next.atMs - signalMs),
    gapMs: round1(writers.gapSince(signalMs)),
    beforeMs: round1(beforeMs),
  };
  cluster.restart(position);
  await cluster.ready(position);
  while ((await client.status()).some(({ reachable, role, lag }) => !reachable || role === undefined || lag > 1000))
    await sleep(POLL_MS);
  return figures;
}

function summary(signal, rounds) {
  const of = (name) => {
    const sorted = rounds.map((figures) => figures[name]).sort((a, b) => a - b);
    return { median: sorted[Math.floor(sorted.length / 2)], max: sorted.at(-1) };
  };
  print({
    failover: `${signal}, all rounds`,
    rounds: rounds.length,
    nextMs: of('nextMs'),
    gapMs: of('gapMs'),
    beforeMs: of('beforeMs'),
    load: loadavg().map(round1),
  });
}

const cluster = await startCluster({ portBase: PORT_BASE });
try {
  const client = new FlotillaClient({ hosts: cluster.hosts });
  const writers = new Writers(client);
  for (const signal of ['SIGKILL', 'SIGTERM']) {
    const rounds = [];
    while (rounds.length < ROUNDS) {
      rounds.push(await round(cluster, client, writers, signal));
      print({ failover: signal, round: rounds.length, ...rounds.at(-1) });
    }
    summary(signal, rounds);
  }
  await writers.stop();
  await client.close();
} finally {
  await cluster.stop();
}
