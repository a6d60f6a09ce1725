import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { Command, Option } from 'commander';
import { seededRandom } from '../../../src/base/index.ts';
import { Pacer } from '../../../src/stream/matching/pacer.ts';
import { pick } from '../mixed/fault-context.ts';
import { atLeast } from '../mixed/option-values.ts';
import { Cluster } from './cluster.ts';
import { seedEntropy } from './entropy.ts';
import { FAULTS, type FaultContext } from './faults.ts';
import { History } from './history.ts';
import type { Jobs } from './loads/jobs.ts';
import { HURRY_MS, Progress } from './progress.ts';
import { startWorkload } from './workload.ts';

interface ProgressOptions {
  readonly seed: number;
  readonly count: number;
  readonly faults: readonly string[];
}

interface Run {
  readonly cluster: Cluster;
  readonly history: History;
  readonly progress: Progress;
  readonly jobs: Jobs;
}

/** Some faults stay for up to this long after the loads have progressed, which outlasts leases and keepalives. */
const LINGER_MS = 20_000;

/** Uses every kind of fault once, in random order, before repeating any. A broken rule ends the process. */
export async function progressRun(args: readonly string[]): Promise<void> {
  const { seed, count, faults } = optionsOf(args);
  const history = new History();
  let cluster: Cluster | undefined;
  process.on('uncaughtException', (error) => {
    history.add({ failure: String(error) });
    print({ result: 'failed', seed, history: history.path });
    process.stderr.write(`${inspect(error)}\n${cluster?.describe()}\n`);
    process.exit(1);
  });
  print({ seed, count });
  const random = seededRandom(seed);
  seedEntropy(~seed);
  const pauses = countPauses();
  cluster = await Cluster.start(seed, history.path);
  const progress = new Progress(history);
  const { jobs, finish } = await startWorkload(cluster, progress);
  await progress.require();
  let left: string[] = [];
  for (let round = 1; round <= count; round++) {
    if (left.length === 0) left = [...faults];
    const fault = pick(random, left);
    left = left.filter((each) => each !== fault);
    print({ round, fault, ...(await inject({ cluster, history, progress, jobs }, fault, random() * 2 ** 31)) });
  }
  await progress.require();
  print({ result: 'every load progressed', seed, faults: count, events: await finish(), pauses: pauses() });
  history.discard();
}

/** Each fault has its own seed, so that its timing cannot change the choices of later ones. */
async function inject({ cluster, history, progress, jobs }: Run, fault: string, seed: number): Promise<object> {
  const random = seededRandom(seed);
  const anyHost = pick(random, cluster.hosts);
  const victim = random() < 0.5 ? (cluster.leaders[0] ?? anyHost) : anyHost;
  const role = cluster.leaders.includes(victim) ? 'leader' : 'follower';
  let lingerMs = random() < 0.15 ? random() * LINGER_MS : 0;
  const variant: unknown[] = [];
  let longestWaitMs = 0;
  const choose: FaultContext['choose'] = (...choices) => {
    const choice = pick(random, choices);
    variant.push(choice);
    history.add({ fault, choice });
    return choice;
  };
  const endure: FaultContext['endure'] = async (loads) => {
    const startMs = Date.now();
    await progress.require(loads);
    longestWaitMs = Math.max(longestWaitMs, Date.now() - startMs);
    if (lingerMs === 0) return;
    await sleep(lingerMs);
    lingerMs = 0;
    await endure(loads);
  };
  // The fault strikes while work is in flight.
  progress.hurry();
  await sleep(1.5 * HURRY_MS * random());
  history.add({ fault, victim: victim.address, role });
  await (FAULTS[fault] ?? assert.fail())({ cluster, jobs, victim, random, choose, endure });
  history.add({ healing: fault });
  await cluster.heal();
  // Otherwise the next fault strikes while clients recover, and its check covers both.
  if (random() < 0.25) await endure();
  return { role, variant, longestWaitMs };
}

/** Counts the consumers that had to wait for the end of a busy leader's pause. */
function countPauses(): () => number {
  const { add } = Pacer.prototype;
  let count = 0;
  Pacer.prototype.add = function (sleeper) {
    if (this.isPausing) count++;
    add.call(this, sleeper);
  };
  return () => count;
}

function print(row: object): void {
  process.stdout.write(`${JSON.stringify(row)}\n`);
}

function optionsOf(args: readonly string[]): ProgressOptions {
  const kinds = Object.keys(FAULTS);
  return new Command('node test/faults/main.ts progress')
    .option('--seed <number>', 'random seed', atLeast(0), randomInt(2 ** 31))
    .option('--count <faults>', 'number of faults', atLeast(1), 50)
    .addOption(new Option('--faults <kind...>', 'kinds of fault to inject').choices(kinds).default(kinds, 'all'))
    .parse(args, { from: 'user' })
    .opts<ProgressOptions>();
}
