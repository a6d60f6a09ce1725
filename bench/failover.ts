/**
 * Eight writers append to three replicas, and each awaits its receipt. The leader is repeatedly stopped and restarted,
 * first with SIGKILL and then with SIGTERM. The summary includes the load average, because the figures are unreliable
 * on a busy machine.
 */
import assert from 'node:assert/strict';
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../src/client/index.ts';
import { type Cluster, startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import type { NodeProcess } from './harness/node-process.ts';
import { count, defineBenchmark, type Settings } from './harness/options.ts';
import { REPEATED } from './harness/payloads.ts';

const OPTIONS = { rounds: count('failovers with each signal', 20) };

const WRITERS = 8;
const EVENTS_AFTERWARDS = 200;
const QUIET_MS = 1000;
const POLL_MS = 20;

interface Figures {
  /** From the signal to the first receipt for a write sent after it. */
  readonly nextMs: number;
  /** The longest time without a receipt, from the signal until the new leader has accepted 200 events. */
  readonly gapMs: number;
  /** The same for the second before the signal, as a baseline without faults. */
  readonly beforeMs: number;
}

export const benchmark = defineBenchmark('The pause in writes after a leader is killed or stopped', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  await using cluster = await startCluster(settings);
  const client = cluster.connect();
  await using writers = new Writers(client);
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const rounds: Figures[] = [];
    while (rounds.length < settings.rounds) {
      rounds.push(await failOver(await leaderOf(cluster, client), client, writers, signal));
      print({ failover: signal, round: rounds.length, ...rounds.at(-1) });
    }
    printSummary(signal, rounds);
  }
}

/** Writes continuously, and records the send time and the receipt time of each write. */
class Writers {
  receipts: { readonly sentMs: number; readonly atMs: number }[] = [];
  private isStopped = false;
  private readonly client: FlotillaClient;
  private readonly working: Promise<unknown>;

  constructor(client: FlotillaClient) {
    this.client = client;
    this.working = Promise.all(Array.from({ length: WRITERS }, () => this.work()));
  }

  async write(): Promise<void> {
    const sentMs = performance.now();
    await this.client.produce({ namespace: '/failover', data: REPEATED });
    this.receipts.push({ sentMs, atMs: performance.now() });
  }

  private async work(): Promise<void> {
    while (!this.isStopped) await this.write();
  }

  begin(): void {
    this.receipts = [];
  }

  /** Returns the longest time without a receipt since `sinceMs`. */
  gapSince(sinceMs: number): number {
    let lastMs = sinceMs;
    let longestMs = 0;
    for (const { atMs } of this.receipts) {
      longestMs = Math.max(longestMs, atMs - lastMs);
      lastMs = Math.max(lastMs, atMs);
    }
    return longestMs;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.isStopped = true;
    await this.working;
  }
}

async function leaderOf({ nodes }: Cluster, client: FlotillaClient): Promise<NodeProcess> {
  for (;;) {
    const leader = (await client.status()).find(({ role }) => role === 'leader');
    const node = leader && nodes[leader.actorId - 1];
    if (node !== undefined) return node;
    await sleep(POLL_MS);
  }
}

async function failOver(
  leader: NodeProcess,
  client: FlotillaClient,
  writers: Writers,
  signal: NodeJS.Signals,
): Promise<Figures> {
  writers.begin();
  const quietMs = performance.now();
  await sleep(QUIET_MS);
  const beforeMs = writers.gapSince(quietMs);
  writers.begin();
  const ended = leader.stop(signal);
  const signalMs = performance.now();
  // All writers may be blocked on earlier writes, so send a new one now.
  await Promise.all([ended, writers.write()]);
  const goal = writers.receipts.length + EVENTS_AFTERWARDS;
  while (writers.receipts.length < goal) await sleep(POLL_MS);
  const next = writers.receipts.find(({ sentMs }) => sentMs >= signalMs);
  assert.ok(next !== undefined);
  const figures = { nextMs: next.atMs - signalMs, gapMs: writers.gapSince(signalMs), beforeMs };
  await leader.restart();
  while ((await client.status()).some(({ reachable, role, lag = 0 }) => !reachable || role === undefined || lag > 1000))
    await sleep(POLL_MS);
  return figures;
}

function printSummary(signal: NodeJS.Signals, rounds: readonly Figures[]): void {
  const of = (name: keyof Figures) => {
    const values = rounds.map((figures) => figures[name]);
    return { median: median(values), max: Math.max(...values) };
  };
  print({
    failover: `${signal}, all rounds`,
    rounds: rounds.length,
    nextMs: of('nextMs'),
    gapMs: of('gapMs'),
    beforeMs: of('beforeMs'),
    load: loadavg(),
  });
}
