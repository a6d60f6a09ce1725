/**
 * A run does what its handler would do as a plain async function. This test generates handlers, and runs each once as
 * a plain function and once as a task. The task's workers are stopped or crashed at every step, its handler throws
 * errors that the next attempt does not meet, and outages and cancellations end its runs until an operator calls
 * `retry()`. A restart corresponds to a second call of the function. Every fourth handler also takes repeated signals,
 * calls `step.restart()`, and may have a record that needs a base.
 *
 * Both must produce the same facts, for the root and for each child:
 *
 *     effect     each attempt of a step: its number, async context and tick, and a digest of what has led to it
 *     view       each value or error that the handler gets, and its async context, in every replay
 *     end        the output, or the error with the names and codes of its causes, and the tick
 *     progress   the stored values, in order
 *     send       whether a signal was accepted
 *
 * An effect may be repeated only if its worker crashed before it was recorded. Each step keeps one idempotency key,
 * which no other step has. A generated default never changes, and a stopping worker starts no step.
 *
 * Not covered are `maxRunMs`, limits, failovers and changed handlers. The seed selects the handler and the
 * kind of interruptions, so `compareWithPlainFunctions([seed])` repeats a failure, apart from the order within a tick.
 */
import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import { seededRandom } from '../../src/base/index.ts';
import { MemoryCluster } from '../../src/testing/memory-cluster.ts';
import { findHarmlessCancellations, findHarmlessOutages, runPlainly } from './plain-function.ts';
import { TICK_MS } from './plain-handler.ts';
import { generateProgram } from './plain-programs.ts';
import { TaskExecution } from './plain-task.ts';

/** Longer programs are skipped, because all programs of a cluster wait for the longest. */
const TICKS_MAX = 14;

/** A test cluster whose time moves in ticks. */
class Stage {
  readonly cluster;
  readonly client;
  private readonly originMs: number;

  constructor(cluster) {
    const clock = cluster.timeline.streamClock;
    // This clock usually also runs in real time, so a slow machine would move effects to later ticks.
    clock.nowMs = () => clock.timeMs;
    this.cluster = cluster;
    this.client = cluster.connect();
    this.originMs = cluster.now();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster.close();
  }

  tick(atMs = this.cluster.now()): number {
    return Math.round((atMs - this.originMs) / TICK_MS);
  }

  /** It waits for an event, because a test cluster's time skips only while its handlers wait for the cluster. */
  async untilTick(tick: number, signal: AbortSignal): Promise<void> {
    for await (const _ of this.client.tail({ glob: `/ticks/${tick}`, signal })) return;
  }

  async advanceTo(tick: number): Promise<void> {
    await this.cluster.advanceTime(this.originMs + tick * TICK_MS - this.cluster.now());
    await this.client.produce({ namespace: `/ticks/${tick}` });
  }
}

async function perform(stage: Stage, tasks: readonly TaskExecution[]): Promise<void> {
  const stopped = new AbortController();
  const byNamespace = new Map(tasks.map((task) => [`/_tasks/${task.root.name}/root`, task]));
  const operate = async () => {
    const ends = stage.client.tail({ glob: '/_tasks/*/root', types: ['end'], signal: stopped.signal });
    for await (const { namespace } of ends) await byNamespace.get(namespace).rootEnded();
  };
  const operating = operate().catch((error) => {
    if (!stopped.signal.aborted) throw error;
  });
  try {
    await Promise.all(tasks.map((task) => task.start()));
    const lastTick = Math.max(...tasks.map(({ plain }) => plain.lastTick));
    for (let tick = 1; tick <= lastTick + 1; tick++) {
      await stage.advanceTo(tick);
      await Promise.all(tasks.map((task) => task.interfere()));
    }
    await Promise.all(tasks.map((task) => task.finish()));
  } finally {
    stopped.abort();
    await Promise.all([operating, ...tasks.map((task) => task.stop())]);
  }
}

function differencesOf({ plain, facts, violations }: TaskExecution): string[] {
  const keys = new Set([...plain.facts.keys(), ...facts.keys()]);
  const differing = [...keys].filter((key) => plain.facts.get(key) !== facts.get(key));
  const describe = (key) => `${key}\n    plain: ${plain.facts.get(key)}\n    task:  ${facts.get(key)}`;
  return [...new Set(violations), ...differing.map(describe)];
}

function reportOf(task: TaskExecution, differences: readonly string[]): string {
  const { program } = task.plain;
  return [
    `seed ${program.seed}, with ${task.interruptions.name}:`,
    ...differences.map((difference) => `  ${difference}`),
    inspect(program, { depth: null, breakLength: 160, compact: 6 }),
    ...task.log,
  ].join('\n');
}

/** Runs the programs of these seeds on one cluster. Returns those that differ, and counts of what has happened. */
export async function compareWithPlainFunctions(seeds: Iterable<number>) {
  const plans = [];
  for (const seed of seeds) {
    const plain = await runPlainly(generateProgram(seed), TICKS_MAX);
    if (plain === undefined) continue;
    const random = seededRandom(seed);
    const outages = (await findHarmlessOutages(plain)).filter(() => random() < 0.5);
    const cancellations = findHarmlessCancellations(plain).filter(() => random() < 0.8);
    plans.push([plain, { outages, cancellations }]);
  }
  await using stage = new Stage(await MemoryCluster.start({}));
  const tasks = plans.map(([plain, troubles]) => new TaskExecution(stage, plain, troubles));
  await perform(stage, tasks);
  const counts = { handlers: tasks.length };
  for (const task of tasks)
    for (const [what, count] of Object.entries(task.counts)) counts[what] = (counts[what] ?? 0) + count;
  const failures = tasks.flatMap((task) => {
    const differences = differencesOf(task);
    return differences.length > 0
      ? { seed: task.plain.program.seed, differences, report: reportOf(task, differences) }
      : [];
  });
  return { failures, counts };
}

/** Rejects with the differences, and with their programs and logs. Otherwise returns what has happened. */
export async function assertSameAsPlainFunctions(seeds: Iterable<number>): Promise<string> {
  const { failures, counts } = await compareWithPlainFunctions(seeds);
  assert.ok(failures.length === 0, failures.map(({ report }) => report).join('\n\n'));
  for (const [what, count] of Object.entries(counts)) assert.ok(count > 0, `these seeds cause no ${what}`);
  return Object.entries(counts)
    .map(([what, count]) => `${count} ${what}`)
    .join(', ');
}

export function seedsFrom(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, at) => first + at);
}
