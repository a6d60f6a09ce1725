/** Measures runs that last: an agent, a subscription, and a stream of progress. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ownCpuTimeUs } from '../harness/cpu-time.ts';
import { median, print } from '../harness/figures.ts';
import { Instance } from '../harness/instance.ts';
import type { FollowerOptions, Steps } from './follower-main.ts';
import { dataBytesOf, type Stage, sentBytes, startWorker } from './scale-support.ts';

const FOLLOWER = new URL('./follower-main.ts', import.meta.url);
const TURN_BYTES = 10_000;
/** Every wake reads the whole record, so a longer agent waits after several turns instead of each. */
const AGENT_WAITS = 300;
/** Long enough that a run gives up its worker. */
const SLEEP_MS = 50;
/** The cost of a cycle is the mean of this many. */
const WINDOW_CYCLES = 10;
const PROGRESS = { values: 400, warmUp: 100, pauseMs: 25 };

/** The texts are random, so that the node's compression does not hide a repetition. */
export async function measureAgent({ client, settings, define }: Stage): Promise<void> {
  const task = client.task(define('agent'));
  let wakeMs = 0;
  const agent: Parameters<typeof task.work>[0] = async (turns, step) => {
    const turnsPerWait = Math.ceil(Number(turns) / AGENT_WAITS);
    let endedMs = 0;
    for (let turn = 1; turn <= Number(turns); turn++) {
      endedMs = await step
        .run(`turn-${turn}`, () => {
          if ((turn - 1) % turnsPerWait === 0) wakeMs = Date.now() - endedMs - SLEEP_MS;
          return { text: randomBytes(0.75 * TURN_BYTES).toString('base64'), atMs: Date.now() };
        })
        .then(({ atMs }) => atMs);
      if (turn % turnsPerWait === 0) await step.sleep(`pause-${turn}`, SLEEP_MS);
    }
    return turns;
  };
  await using _worker = startWorker(task, agent, settings.concurrency);
  for (const turns of settings.turns) {
    const run = await task.start(turns);
    assert.equal(await run.result(), turns);
    const { dataBytes } = await dataBytesOf(client, task.name, run.id);
    print({ part: 'agent', turns, dataBytes, timesValues: dataBytes / (turns * TURN_BYTES), lastWakeMs: wakeMs });
  }
}

/** An earlier run lets all processes compile their code, or the tenth cycle would look more expensive than it is. */
export async function measureCycles({ cluster, client, settings, define }: Stage): Promise<void> {
  const task = client.task(define('subscription'));
  const totals = async () => ({
    readBytes: await sentBytes(cluster),
    storedBytes: (await client.stream()).storedBytes,
    cpuMs: (cluster.cpuTimeUs() + ownCpuTimeUs()) / 1000,
  });
  const marks = new Map<number, Awaited<ReturnType<typeof totals>>>();
  const measured = [WINDOW_CYCLES, settings.cycles];
  const subscription: Parameters<typeof task.work>[0] = async (input, step) => {
    const [cycle = 0, last = 0] = input as number[];
    await step.run('bill', async () => {
      if (measured.includes(cycle) || measured.includes(cycle - WINDOW_CYCLES)) marks.set(cycle, await totals());
    });
    await step.sleep('month', SLEEP_MS);
    return cycle < last ? step.restart([cycle + 1, last]) : cycle;
  };
  await using _worker = startWorker(task, subscription, settings.concurrency);
  await Promise.all(
    Array.from({ length: 20 }, async () => await (await task.start([1, settings.cycles / 20])).result()),
  );
  await (await task.start([1, settings.cycles + WINDOW_CYCLES])).result();
  for (const cycle of measured) {
    const [before, after] = [marks.get(cycle), marks.get(cycle + WINDOW_CYCLES)];
    assert.ok(before && after, `cycle ${cycle} was not measured`);
    const names = ['readBytes', 'storedBytes', 'cpuMs'] as const;
    print({
      part: 'cycles',
      cycle,
      ...Object.fromEntries(names.map((name) => [name, (after[name] - before[name]) / WINDOW_CYCLES])),
    });
  }
}

export async function measureProgress({ cluster, client, settings, define }: Stage): Promise<void> {
  const options: FollowerOptions = { checkout: settings.checkout, hosts: cluster.hosts, name: 'streamer' };
  await using follower = await Instance.start<Steps>(FOLLOWER, options);
  const task = client.task(define(options.name));
  const stream: Parameters<typeof task.work>[0] = async (_, step) => {
    for (let count = 0; count < PROGRESS.values; count++) {
      await step.progress(String(process.hrtime.bigint()));
      await sleep(PROGRESS.pauseMs);
    }
  };
  await using _worker = startWorker(task, stream, 1);
  const delays = await follower.ask('follow', (await task.start(null)).id);
  assert.equal(delays.length, PROGRESS.values);
  const warm = delays.slice(PROGRESS.warmUp);
  print({ part: 'progress', medianMs: median(warm), maxMs: Math.max(...warm) });
}
