/** Measures how much consumers slow down the commands on their stream. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { startCluster } from '../harness/cluster.ts';
import { cpuTimeUs } from '../harness/cpu-time.ts';
import { median, print, sum } from '../harness/figures.ts';
import { collect, INSTANCES, Instance } from '../harness/instance.ts';
import { takeTurns, times } from '../harness/load.ts';
import { choices, count, defineBenchmark, type Settings, seconds } from '../harness/options.ts';
import type { InstanceOptions, Steps } from './instance-main.ts';
import { SHAPES, type ShapeName } from './shapes.ts';

const USUAL_SHAPES = ['10-get-all', '100-get-one-kind', '100-get-nothing'] as const;

const OPTIONS = {
  shapes: choices('the consumers of each stream', [...USUAL_SHAPES, '1000-get-nothing'], USUAL_SHAPES),
  rounds: count('measurements of each stream', 5),
  seconds: seconds('the duration of a measurement', 3),
  warmUp: seconds('seconds of full load before the first round, divided among the streams', 60),
  pause: seconds('seconds between two measurements, for deferred checkpoints', 1),
};

const STEPS = `Steps:
  1. Start three nodes, with a stream for each shape and one without consumers.
  2. Start the consumers in four processes. Half are projections (250 of 1,000), and the rest consumer groups.
  3. Warm up each stream, then print the idle CPU use of all processes, in percent of one core.
  4. In each round, run commands on one stream after the other, with two in flight per process.
     A measurement ends when every event has been handled. The order is reversed every round.
  5. Print each shape's rate relative to the stream without consumers, as the median of the rounds.

Idle consumers renew their leases during every measurement, so measure 1000-get-nothing in a separate run.`;

const PROGRAM = new URL('./instance-main.ts', import.meta.url);

type Instances = readonly Instance<Steps>[];

interface Speed {
  readonly perSecond: number;
  readonly handledP50Ms?: number;
}

export const benchmark = defineBenchmark('The rate of commands beside 10 to 1,000 consumers', OPTIONS, run, STEPS);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const shapes: ShapeName[] = ['none', ...new Set(settings.shapes)];
  await using cluster = await startCluster(settings);
  const options: InstanceOptions = { checkout: settings.checkout, hosts: cluster.hosts };
  const instances = await Promise.all(times(INSTANCES, () => Instance.start<Steps>(PROGRAM, options)));
  await using running = new AsyncDisposableStack();
  for (const instance of instances) running.use(instance);
  const admin = cluster.connect();
  for (const shape of shapes) {
    await admin.createStream(shape);
    await Promise.all(instances.map((instance, at) => instance.ask('subscribe', shape, at)));
  }
  const measure = async (shape: ShapeName, duration: number): Promise<Speed> => {
    const speed = await drive(instances, shape, duration);
    await sleep(1000 * settings.pause);
    return speed;
  };
  for (const shape of shapes) await measure(shape, settings.warmUp / shapes.length);
  const usedUs = (): number => cluster.cpuTimeUs() + sum(instances.map(({ pid }) => cpuTimeUs(pid)));
  const beforeUs = usedUs();
  await sleep(1000 * settings.seconds);
  print({ idleCpuPercent: (100 * (usedUs() - beforeUs)) / (1e6 * settings.seconds) });
  const rounds = await takeTurns(shapes, settings.rounds, (shape) => measure(shape, settings.seconds));
  for (const [at, shape] of shapes.entries()) {
    const figures = (name: keyof Speed) => rounds.flatMap((round) => round[at]?.[name] ?? []);
    const ratios = rounds.map((round) => Number(round[at]?.perSecond) / Number(round[0]?.perSecond));
    const handledP50Ms = SHAPES[shape].deliveries > 0 ? median(figures('handledP50Ms')) : undefined;
    print({ shape, ratio: median(ratios), perSecond: median(figures('perSecond')), handledP50Ms, ratios });
  }
}

async function drive(instances: Instances, shape: ShapeName, duration: number): Promise<Speed> {
  const startMs = performance.now();
  const commands = sum(await Promise.all(instances.map((instance) => instance.ask('send', shape, duration))));
  const expected = commands * SHAPES[shape].deliveries;
  const delaysMs = await collect(expected, () => Promise.all(instances.map((instance) => instance.ask('take'))));
  const perSecond = (1000 * commands) / (performance.now() - startMs);
  assert.equal(delaysMs.length, expected, `${shape}: handlers received more events than their globs match`);
  return { perSecond, ...(expected > 0 && { handledP50Ms: median(delaysMs) }) };
}
