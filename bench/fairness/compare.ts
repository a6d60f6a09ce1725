/** Measures how long small tenants and urgent jobs wait behind a backlog, and what their turns cost. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient, GroupOptions } from '../../src/client/index.ts';
import { type Cluster, startCluster } from '../harness/cluster.ts';
import { untilIdle } from '../harness/cpu-time.ts';
import { median, print } from '../harness/figures.ts';
import { alternate } from '../harness/load.ts';
import type { NodeProcess } from '../harness/node-process.ts';
import { checkout, choices, count, defineBenchmark, type Settings, seconds } from '../harness/options.ts';
import { benchmark as paired } from '../paired.ts';
import { prepareFor, startServers } from '../service/servers.ts';
import { bullmqQueue } from './bullmq-queue.ts';
import { FAIRNESS, fill, flotillaQueue, PRIORITIES } from './flotilla-queue.ts';
import { type JobQueue, runEmptyJobs, SLOTS, Workers } from './workers.ts';

const PARTS = { tenant, tenants, urgent, rate, growth, bullmq };

const OPTIONS = {
  only: choices('what to measure', Object.keys(PARTS) as (keyof typeof PARTS)[]),
  backlog: count('jobs in the backlog', 1_000_000, 10_000),
  probes: count('jobs whose waits are measured, in each part', 30),
  seconds: seconds('the duration of a run of empty jobs', 2),
  rounds: count('runs of empty jobs on each side of a ratio', 3),
  against: checkout('an earlier release, to compare consumer groups without these settings'),
};
type FairnessSettings = Settings<typeof OPTIONS>;

const NOTES = `tenant, tenants and urgent count the jobs of 20 ms that start in 16 slots before a small tenant's job,
or an urgent one. rate runs empty jobs of 1,000 tenants with and without fairness. growth compares the leader's
CPU time and memory with those at a tenth of the backlog. bullmq also uses a tenth, and needs REDIS_BIN.`;

const READ_TIMEOUT_MS = 60_000;
const AFTER_FAILOVER_MS = 5000;
const BUSY_TENANTS = 1000;
const MANY_SLOTS = 500;
const IDLE_SECONDS = 0.5;

export const benchmark = defineBenchmark('Priorities and fairness behind a large backlog', OPTIONS, run, NOTES);

async function run(settings: FairnessSettings): Promise<void> {
  const { only, against, checkout, port, backlog } = settings;
  if (only.includes('bullmq')) await prepareFor(['bullmq'], port);
  for (const part of only) await PARTS[part](settings);
  if (against === undefined) return;
  const options = { against, checkout, port, loads: 'groups', pairs: 4, events: backlog / 20, 'warm-up-entries': 2000 };
  await paired.run(Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]));
}

interface Backlog {
  readonly jobs: number;
  readonly tenants: number;
  /** By default, each tenant's jobs follow one another, as after a bulk upload. */
  readonly isInterleaved?: boolean;
}

async function clusterWith(
  settings: FairnessSettings,
  backlog: Backlog,
): Promise<Cluster & { client: FlotillaClient }> {
  const { jobs, tenants, isInterleaved } = backlog;
  const cluster = await startCluster(settings);
  const client = cluster.connect();
  await fill(client, jobs, (job) => (isInterleaved ? job % tenants : Math.floor((job * tenants) / jobs)));
  await untilIdle(cluster, IDLE_SECONDS);
  return { ...cluster, client };
}

async function leaderOf({ nodes }: Cluster, client: FlotillaClient): Promise<NodeProcess> {
  const leader = (await client.status()).find(({ role }) => role === 'leader');
  return nodes[(leader?.actorId ?? 0) - 1] ?? assert.fail('the stream has no leader');
}

/** `readMs` is the wait of the job that was at the end of the backlog when the workers started. */
async function printWaits(row: object, queue: JobQueue, probes: number): Promise<void> {
  await using workers = new Workers(queue);
  const readMs = await workers.start(READ_TIMEOUT_MS);
  print({ ...row, readMs, ...(await workers.measure(probes)) });
}

async function tenant(settings: FairnessSettings): Promise<void> {
  const { backlog, probes } = settings;
  await using cluster = await clusterWith(settings, { jobs: backlog, tenants: 1 });
  await printWaits({ behind: 'one tenant', backlog }, flotillaQueue(cluster.client, 'exports', FAIRNESS), probes);
}

async function urgent(settings: FairnessSettings): Promise<void> {
  const { backlog, probes } = settings;
  await using cluster = await clusterWith(settings, { jobs: backlog, tenants: 1 });
  await printWaits({ behind: 'a low priority', backlog }, flotillaQueue(cluster.client, 'exports', PRIORITIES), probes);
}

async function tenants(settings: FairnessSettings): Promise<void> {
  const { backlog, probes } = settings;
  await using cluster = await clusterWith(settings, { jobs: backlog, tenants: 10 });
  await using workers = new Workers(flotillaQueue(cluster.client, 'exports', FAIRNESS));
  const readMs = await workers.start(READ_TIMEOUT_MS);
  print({ behind: 'ten tenants', backlog, readMs, ...(await workers.measure(probes)) });
  await (await leaderOf(cluster, cluster.client)).stop('SIGKILL');
  await sleep(AFTER_FAILOVER_MS);
  print({ behind: 'ten tenants, 5 s after a failover', backlog, ...(await workers.measure(probes)) });
}

async function rate(settings: FairnessSettings): Promise<void> {
  const jobs = settings.backlog / 5;
  for (const isInterleaved of [true, false]) {
    await using cluster = await clusterWith(settings, { jobs, tenants: BUSY_TENANTS, isInterleaved });
    for (const slots of [SLOTS, MANY_SLOTS]) {
      const measure = async (options: GroupOptions): Promise<number> => {
        const queue = flotillaQueue(cluster.client, 'exports', options);
        const { jobsPerSecond } = await runEmptyJobs(queue, { slots, jobs, seconds: settings.seconds });
        await cluster.client.group('exports').delete();
        return jobsPerSecond;
      };
      // The first round warms up the code.
      const rates = (await alternate([FAIRNESS, {}], 1 + settings.rounds, measure)).slice(1);
      print({
        busyTenants: isInterleaved ? 'interleaved' : 'one after another',
        slots,
        jobsPerSecond: [0, 1].map((side) => median(rates.map((pair) => pair[side] ?? 0))),
        rateRatio: median(rates.map(([fair, plain]) => fair / plain)),
      });
    }
  }
}

/** Both sizes run the same number of jobs, once the leader has read the backlog. */
async function growth(settings: FairnessSettings): Promise<void> {
  for (const backlog of [settings.backlog / 10, settings.backlog]) {
    await using cluster = await clusterWith(settings, { jobs: backlog, tenants: 10 });
    const leader = await leaderOf(cluster, cluster.client);
    const queue = flotillaQueue(cluster.client, 'exports', FAIRNESS);
    const idleMiB = leader.residentMiB();
    await printWaits({ behind: 'ten tenants', backlog }, queue, 1);
    const limits = { jobs: settings.backlog / 50, seconds: 5 * settings.seconds };
    await runEmptyJobs(queue, limits);
    const startUs = leader.cpuTimeUs();
    const { jobs, jobsPerSecond } = await runEmptyJobs(queue, limits);
    const leaderUsPerJob = (leader.cpuTimeUs() - startUs) / jobs;
    print({ growth: backlog, jobsPerSecond, leaderUsPerJob, idleMiB, workingMiB: leader.residentMiB() });
  }
}

async function bullmq(settings: FairnessSettings): Promise<void> {
  const backlog = settings.backlog / 10;
  const measure = async (store: string, queue: JobQueue): Promise<void> => {
    await printWaits({ store, backlog }, queue, settings.probes);
    const limits = { jobs: backlog / 4, seconds: settings.seconds };
    await runEmptyJobs(queue, limits);
    print({ store, emptyJobsPerSecond: (await runEmptyJobs(queue, limits)).jobsPerSecond });
  };
  {
    await using cluster = await clusterWith(settings, { jobs: backlog, tenants: 1 });
    await measure('Flotilla', flotillaQueue(cluster.client, 'exports', PRIORITIES));
  }
  await using redis = await startServers('bullmq', settings);
  await using queue = await bullmqQueue(String(redis.hosts[0]), backlog);
  await measure('BullMQ', queue);
}
