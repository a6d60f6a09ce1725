/** Measures how soon `waitFor()` resolves after a handler has called `respond()`, or has returned. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../src/client/index.ts';
import { startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import { count, defineBenchmark, type Settings } from './harness/options.ts';

/** One job runs at a time, long enough for the wait to reach the leader first. */
const WORK_MS = 10;

const OPTIONS = {
  jobs: count('measured jobs for each kind of ending', 500),
  warmup: count('jobs before those', 200),
};

export const benchmark = defineBenchmark('The time from the end of a job to the end of its wait', OPTIONS, run);

async function run({ jobs, warmup, ...target }: Settings<typeof OPTIONS>): Promise<void> {
  await using cluster = await startCluster(target);
  const caller = cluster.connect();
  const worker = cluster.connect();
  for (const ending of ['respond', 'return'] as const) {
    const delaysMs = (await measure(caller, worker, ending, warmup + jobs)).slice(warmup).sort((a, b) => a - b);
    print({ ending, medianMs: median(delaysMs), p99Ms: delaysMs[Math.floor(0.99 * (jobs - 1))] ?? 0 });
  }
}

async function measure(
  caller: FlotillaClient,
  worker: FlotillaClient,
  ending: 'respond' | 'return',
  jobs: number,
): Promise<number[]> {
  const group = worker.group(ending, { subtree: `/${ending}` });
  await group.create();
  const stop = new AbortController();
  let endedMs = 0;
  const working = group.run(
    async (delivery) => {
      await sleep(WORK_MS);
      endedMs = performance.now();
      if (ending === 'respond') await delivery.respond([{ namespace: '/results', data: 'done' }]);
    },
    { signal: stop.signal },
  );
  const delaysMs: number[] = [];
  for (let job = 0; job < jobs; job++) {
    const { id } = await caller.produce({ namespace: `/${ending}/${job}` });
    const events = await caller.group(ending).waitFor(id);
    delaysMs.push(performance.now() - endedMs);
    assert.equal(events.length, ending === 'respond' ? 1 : 0);
  }
  stop.abort();
  await working;
  return delaysMs;
}
