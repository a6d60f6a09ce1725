/**
 * Runs jobs of 500 bytes through a stream with `maxEvents`, in turn with and without `keepUnfinished`. Of a thousand
 * jobs, one fails once, one is delayed, and one is parked and replayed. The leader is killed at even intervals.
 */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Delivery, FlotillaClient } from '../src/client/index.ts';
import { type Cluster, startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import { count, defineBenchmark, type Settings } from './harness/options.ts';

const BATCH_JOBS = 250;
const MAX_EVENTS = 10_000;
/** The producer stays this many jobs ahead, so that a stream without the setting loses few of them. */
const LEAD_JOBS = 4000;
const DELAY_MS = 500;
const DATA = Buffer.alloc(500, 'job');

const OPTIONS = {
  jobs: count('jobs in each run', 1_000_000, BATCH_JOBS),
  pairs: count('pairs of runs', 3),
  leaders: count('leaders in each run; all but the last are killed', 3),
};

export const benchmark = defineBenchmark('A job queue with and without keepUnfinished', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const ratios: number[] = [];
  for (let pair = 0; pair < settings.pairs; pair++) {
    const first = await measure(settings, pair % 2 === 0);
    const second = await measure(settings, pair % 2 === 1);
    ratios.push(pair % 2 === 0 ? first / second : second / first);
  }
  print({ ratio: 'with / without keepUnfinished', median: median(ratios) });
}

async function measure(
  { jobs, leaders, ...target }: Settings<typeof OPTIONS>,
  keepUnfinished: boolean,
): Promise<number> {
  await using cluster = await startCluster(target);
  const client = cluster.connect();
  await client.setStream({ maxEvents: MAX_EVENTS, maxBytes: 2 ** 34, keepUnfinished });
  const group = client.group('jobs', { backoffMs: DELAY_MS });
  await group.create();
  const queue = new Queue(jobs);
  const stop = new AbortController();
  const startMs = performance.now();
  const options = { concurrency: 500, signal: stop.signal, onFailure: () => undefined };
  const working = group.run((delivery) => queue.handle(delivery), options);
  const producing = queue.produce(client);
  const storedMiB: number[] = [];
  for (let kills = 0; ; await sleep(DELAY_MS)) {
    if (queue.started > (jobs * (kills + 1)) / leaders && ++kills < leaders) await restartLeader(cluster, client);
    await group.replayParked().catch((error) => assert.equal(error.code, 'OUTCOME_UNKNOWN'));
    const { storedBytes } = await client.stream();
    const { backlog, backlogComplete, parked } = await group.info();
    const fifth = Math.min(4, Math.floor((5 * queue.started) / jobs));
    storedMiB[fifth] = Math.max(storedMiB[fifth] ?? 0, Math.round(storedBytes / 2 ** 20));
    const isIdle = queue.produced === jobs && backlogComplete && backlog + parked === 0;
    if (isIdle && (!keepUnfinished || queue.finished === jobs)) break;
  }
  const jobsPerSecond = (1000 * queue.finished) / (performance.now() - startMs);
  stop.abort();
  await Promise.all([working, producing]);
  const { skipped, parkedLost } = await group.info();
  if (keepUnfinished) assert.deepEqual([skipped, parkedLost], [0, 0]);
  const peakMiBByFifth = storedMiB.join(' ');
  print({ keepUnfinished, jobsPerSecond, unfinished: jobs - queue.finished, skipped, parkedLost, peakMiBByFifth });
  return jobsPerSecond;
}

async function restartLeader({ nodes }: Cluster, client: FlotillaClient): Promise<void> {
  const { replicas } = await client.stream();
  const leader = nodes[(replicas.find((replica) => replica.leader)?.actorId ?? 0) - 1];
  assert.ok(leader !== undefined, 'the stream has no leader');
  await leader.stop('SIGKILL');
  await leader.restart();
}

const NEW = 0;
const STARTED = 1;
const FINISHED = 2;

class Queue {
  produced = 0;
  started = 0;
  finished = 0;
  private readonly states: Uint8Array;

  constructor(jobs: number) {
    this.states = new Uint8Array(jobs);
  }

  async produce(client: FlotillaClient): Promise<void> {
    while (this.produced < this.states.length) {
      // Without the setting, lost jobs never start.
      for (let waitedMs = 0; this.produced - this.started > LEAD_JOBS && waitedMs < 1000; waitedMs += 5) await sleep(5);
      const numbers = Array.from({ length: BATCH_JOBS }, (_, at) => this.produced + at);
      await client.append(
        numbers.map((job) => ({
          namespace: `/jobs/${job}`,
          data: DATA,
          ...(job % 1000 === 1 && { delayMs: DELAY_MS }),
        })),
      );
      this.produced += BATCH_JOBS;
    }
  }

  async handle(delivery: Delivery): Promise<void> {
    const job = Number(delivery.event.namespace.slice('/jobs/'.length));
    if (this.states[job] === NEW) {
      this.states[job] = STARTED;
      this.started++;
      if (job % 1000 === 2) throw new Error('the first attempt fails');
      if (job % 1000 === 3) return await delivery.park('the first attempt is parked');
    }
    if (this.states[job] !== FINISHED) this.finished++;
    this.states[job] = FINISHED;
  }
}
