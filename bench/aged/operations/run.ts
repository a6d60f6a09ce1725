/** Runs the operator's tasks on three nodes that start from an aged store. Prints one JSON line for each task. */
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defaultSegmentBytes, messageOf } from '../../../src/base/index.ts';
import { requireFree } from '../../harness/cluster.ts';
import { print } from '../../harness/figures.ts';
import {
  checkout,
  choices,
  count,
  defineBenchmark,
  path,
  type Settings,
  seconds,
  UsageError,
} from '../../harness/options.ts';
import { cachedAgedStore } from '../store.ts';
import { Application } from './application.ts';
import { ACTORS, Deployment, type DeploymentState, statePathOf } from './deployment.ts';
import { cachedAgedCluster, copyFiles } from './seed.ts';
import { TASKS, type Trial } from './tasks.ts';

type Task = keyof typeof TASKS;

const OPTIONS = {
  commands: count('commands in the store', 200_000),
  tasks: choices('what to do, in this order', Object.keys(TASKS) as Task[]),
  rate: count('commands per second during a task', 20),
  limit: seconds('the time limit of one task with its preparation, in seconds', 1800),
  seconds: seconds('how long the commands continue after a task', 5),
  directory: path('keeps the cluster and its logs here, or resumes the cluster that is here'),
  segmentBytes: count('the size of a segment', defaultSegmentBytes()),
  writtenBy: checkout('the checkout that creates the cluster and runs it until the upgrade, if not the measured one'),
  cache: path('the directory of generated stores, if not flotilla-aged in the temporary directory'),
};
const CHECK_LIMIT_MS = 120_000;

const NOTES = `Three nodes serve 20 keyed commands per second, a projection and a worker during each task:
  upgrade     a rolling upgrade from --written-by, until every node has its index
  failover    kill the leader, wait for a command (failoverMs), and start the node again
  lose-index  kill the leader, delete its index, and start it, until it has its index again
  replace     replace a follower with an empty node, until it votes and has its index
  backup      turn on continuous backup, until the bucket has all events (needs rclone)
  restore     kill all nodes and restore one, until the new cluster is backed up
  grow        add two nodes to the restored one, or else to the generated store
  migrate     add a tag to a third of the events, until all nodes have indexed it
  repair      flip a bit in one of the leader's sealed segments, and read its events

Each task prints one line:
  wallMs      its duration; fields such as readyMs give the time at which a step ended
  plainCopyMs for a restore, the time to copy and fsync the files of one node instead
  cpuMs       the total CPU time of the nodes and the CLI
  peakMiB     the highest resident memory of a node or the CLI
  stallMs     the longest block of a node's event loop, without waits for a CPU or the disk; 0 below 25 ms
  problems    empty if every acknowledged command is stored once on every node, and was handled

After a failed command or a problem, the benchmark continues and exits with code 1.

Examples:
  npm run bench -- operations --commands 2000000 --written-by ../before --directory ../large --tasks upgrade
  npm run bench -- operations --directory ../large --tasks backup,restore,grow
  npm run bench -- operations --written-by ../before --checkout ../before --tasks replace,lose-index,grow`;

export const benchmark = defineBenchmark("The operator's tasks on an aged cluster under load", OPTIONS, run, NOTES);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  await requireFree(settings.port);
  const { directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-')) } = settings;
  if (settings.directory === undefined)
    process.once('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  const beginMs = performance.now();
  const isResumed = existsSync(statePathOf(directory));
  const state: DeploymentState = isResumed
    ? JSON.parse(readFileSync(statePathOf(directory), 'utf8'))
    : await createCluster(directory, settings);
  await using deployment = new Deployment({ ...settings, directory }, state);
  deployment.update(state);
  print({ commands: state.commands, directory, isResumed, preparedMs: performance.now() - beginMs });
  for (const task of settings.tasks) {
    if (task !== 'upgrade' && deployment.oldRelease !== undefined) {
      await deployment.stop(ACTORS, 'SIGTERM');
      deployment.update({ releases: {} });
    }
    const row = { task, commands: state.commands, ...(await measure(task, deployment, settings)) };
    print(row);
    appendFileSync(deployment.path('results.jsonl'), `${JSON.stringify(row)}\n`);
  }
}

async function createCluster(directory: string, settings: Settings<typeof OPTIONS>): Promise<DeploymentState> {
  const { commands, segmentBytes, writtenBy, cache, limit } = settings;
  mkdirSync(directory, { recursive: true });
  if (readdirSync(directory).length > 0) throw new UsageError(`--directory: ${directory} has other contents`);
  const store = await cachedAgedStore({ commands, segmentBytes, writtenBy: writtenBy ?? settings.checkout }, cache);
  const releases = Object.fromEntries(ACTORS.map((actor) => [actor, writtenBy]));
  const state = { commands, segmentBytes, store, releases };
  const cluster = await cachedAgedCluster(store, settings, state, AbortSignal.timeout(Math.ceil(1000 * limit)));
  copyFiles(cluster, join(directory, 'data'));
  return state;
}

/** A task that fails or times out is reported with its figures so far, and does not prevent the next one. */
async function measure(task: Task, deployment: Deployment, settings: Settings<typeof OPTIONS>): Promise<object> {
  const ended = new AbortController();
  const timer = setTimeout(() => ended.abort(`not finished after ${settings.limit} s`), 1000 * settings.limit);
  deployment.signal = ended.signal;
  const marks: Record<string, number> = {};
  const problems: string[] = [];
  let application: Application | undefined;
  let begun = new Date();
  const trial: Trial = {
    deployment,
    begin() {
      deployment.note(`measuring ${task}`);
      deployment.meter.reset();
      begun = new Date();
    },
    mark(name, durationMs = Date.now() - begun.getTime()) {
      marks[name] = durationMs;
    },
    async serve() {
      application ??= await Application.start(deployment, settings.rate);
      await application.probe();
      return application;
    },
  };
  deployment.meter.reset();
  await TASKS[task](trial).catch((error: unknown) => problems.push(messageOf(ended.signal.reason ?? error)));
  trial.mark('wallMs');
  const { cpuMs, processes } = deployment.meter.read();
  clearTimeout(timer);
  ended.abort();
  await sleep(1000 * settings.seconds);
  const commands = await application?.finish();
  const { peakMiB } = deployment.meter.read();
  const stallMs = deployment.longestStallMs(begun);
  deployment.signal = AbortSignal.timeout(CHECK_LIMIT_MS);
  problems.push(...((await application?.check().catch((error) => [`the check failed: ${messageOf(error)}`])) ?? []));
  await application?.[Symbol.asyncDispose]();
  if (problems.length > 0 || commands?.failed !== 0) process.exitCode = 1;
  return { ...marks, cpuMs, ...commands, peakMiB, stallMs, problems, processes };
}
