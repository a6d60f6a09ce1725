/** Measures how the cost of tasks grows. Each `growth` is a figure divided by that of the smallest size. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { builtClient } from '../harness/built-client.ts';
import { startCluster } from '../harness/cluster.ts';
import { ownCpuTimeUs } from '../harness/cpu-time.ts';
import { median, print } from '../harness/figures.ts';
import { Instance } from '../harness/instance.ts';
import { takeTurns, times } from '../harness/load.ts';
import { measureListing } from './listing.ts';
import { measureAgent, measureCycles, measureProgress } from './long-runs.ts';
import { dataBytesOf, type Stage, sentBytes, startMany, startWorker, untilCount } from './scale-support.ts';
import { SCALE_PARTS, type TaskSettings } from './settings.ts';
import type { SleeperOptions, Steps } from './sleeper-main.ts';

const DRAIN_POLL_MS = 200;
const SLEEPER = new URL('./sleeper-main.ts', import.meta.url);
const MIB = 1024 * 1024;
/** Long enough that a run gives up its worker. The results have the number of replays. */
const SLEEP_MS = 50;

const MEASURES = {
  sleeping: measureSleeping,
  list: measureListing,
  children: measureChildren,
  sleeps: measureSleeps,
  agent: measureAgent,
  cycles: measureCycles,
  progress: measureProgress,
};

/** Each part has its own task, but they share a cluster. The largest parts run last, so the others find it small. */
export async function measureScale(settings: TaskSettings): Promise<void> {
  const parts = SCALE_PARTS.filter((part) => settings.parts.includes(part));
  if (parts.length === 0) return;
  await using cluster = await startCluster(settings);
  const { defineTask } = builtClient(settings.checkout);
  const stage: Stage = { cluster, client: cluster.connect(), settings, define: (name) => defineTask(name) };
  for (const part of parts) await MEASURES[part](stage);
}

/** The first tenth of the runs lets the worker compile its code and fill its pools. */
async function measureSleeping({ cluster, client, settings, define }: Stage): Promise<void> {
  const { checkout, concurrency, sleeping } = settings;
  const options: SleeperOptions = { checkout, hosts: cluster.hosts, name: 'sleeper', concurrency };
  await using worker = await Instance.start<Steps>(SLEEPER, options, { ...process.env, NODE_OPTIONS: '--expose-gc' });
  const task = client.task(define(options.name));
  // Unlike a draft, this creates the consumer group if the worker has not yet.
  await task.start(null);
  let earlier: { readonly runs: number; readonly liveBytes: number } | undefined;
  for (const runs of [sleeping / 10, sleeping]) {
    await startMany(client, task, runs - (earlier?.runs ?? 1), null);
    await untilCount('runs sleep', runs, async () => (await client.group(`task.${task.name}`).info()).acknowledged);
    const { liveBytes, residentBytes } = await worker.ask('memory');
    print({
      part: 'sleeping',
      runs,
      workerLiveMiB: liveBytes / MIB,
      workerResidentMiB: residentBytes / MIB,
      workerBytesPerRun: earlier && (liveBytes - earlier.liveBytes) / (runs - earlier.runs),
      nodeResidentMiB: Math.max(...cluster.nodes.map((node) => node.residentMiB())),
    });
    earlier = { runs, liveBytes };
  }
  let timers = 0;
  for await (const _ of client.scheduled({ glob: `/_tasks/${task.name}/*` })) timers++;
  assert.equal(timers, sleeping, 'not every run has a timer');
}

async function measureChildren({ cluster, client, settings, define }: Stage): Promise<void> {
  const child = define('child');
  const parent = client.task(define('parent'));
  let replays = 0;
  await using workers = new AsyncDisposableStack();
  const negate = (input: unknown): number => -1 - Number(input);
  workers.use(startWorker(client.task(child), negate, settings.concurrency));
  const fanOut: Parameters<typeof parent.work>[0] = (input, step) => {
    replays++;
    return step.map('all', child, times(Number(input), Number));
  };
  workers.use(startWorker(parent, fanOut, settings.concurrency));
  const totals = async () => ({
    ms: performance.now(),
    cpuMs: (cluster.cpuTimeUs() + ownCpuTimeUs()) / 1000,
    replays,
    readBytes: await sentBytes(cluster),
  });
  const costOf = async (children: number) => {
    const before = await totals();
    assert.deepEqual(await (await parent.start(children)).result(), times(children, negate));
    // The jobs that carry the children's reports outlast the parent, and would otherwise count toward the next size.
    const reports = client.group(`task.${parent.name}`);
    for (let info = await reports.info(); info.backlog > (info.postponed ?? 0); info = await reports.info())
      await sleep(DRAIN_POLL_MS);
    const after = await totals();
    return (name: keyof typeof before): number => after[name] - before[name];
  };
  const sizes = settings.children.toSorted((a, b) => a - b);
  // Otherwise, the smallest size would pay for compiling, and the growth would look better than it is.
  await costOf(Math.max(...sizes));
  const rounds = await takeTurns(sizes, settings.rounds, costOf);
  const figuresAt = (at: number) =>
    (['ms', 'cpuMs', 'replays', 'readBytes'] as const).map(
      (name) => [name, median(rounds.map((round) => Number(round[at]?.(name))))] as const,
    );
  const printGrowth = growthPrinter();
  for (const [at, children] of sizes.entries())
    printGrowth({ part: 'children', children }, Object.fromEntries(figuresAt(at)));
}

/** `dataBytes` is the data of the run's events, and `storedBytes` the growth of a node's compressed log. */
async function measureSleeps({ client, settings, define }: Stage): Promise<void> {
  const task = client.task(define('napper'));
  let replays = 0;
  const nap: Parameters<typeof task.work>[0] = async (input, step) => {
    replays++;
    for (let at = 0; at < Number(input); at++) await step.sleep(`nap-${at}`, SLEEP_MS);
    return input;
  };
  await using _worker = startWorker(task, nap, settings.concurrency);
  await (await task.start(0)).result();
  const printGrowth = growthPrinter();
  for (const sleeps of settings.sleeps.toSorted((a, b) => a - b)) {
    replays = 0;
    const before = await client.stream();
    const run = await task.start(sleeps);
    assert.equal(await run.result(), sleeps);
    const storedBytes = (await client.stream()).storedBytes - before.storedBytes;
    printGrowth(
      { part: 'sleeps', sleeps },
      { replays, ...(await dataBytesOf(client, task.name, run.id)), storedBytes },
    );
  }
}

/** Returns a function that prints figures, and their ratios to those of its first call. */
function growthPrinter(): (row: object, figures: Record<string, number>) => void {
  const first = new Map<string, number>();
  return (row, figures) => {
    const ratios = Object.entries(figures).map(([name, value]) => [name, value / first.getOrInsert(name, value)]);
    print({ ...row, ...figures, growth: Object.fromEntries(ratios) });
  };
}
