/** Measures a page of `list()` in each state while the number of finished runs grows. */
import assert from 'node:assert/strict';
import type { RunState, Task } from '../../src/client/index.ts';
import { builtClient } from '../harness/built-client.ts';
import { untilIdle } from '../harness/cpu-time.ts';
import { median, print } from '../harness/figures.ts';
import { afterCalls, repeat, times } from '../harness/load.ts';
import { type Stage, startMany, startWorker, untilCount } from './scale-support.ts';

const STATES = [undefined, 'queued', 'running', 'waiting', 'succeeded', 'failed', 'cancelled'] as const;
const FILL_CONCURRENCY = 500;
const PAGES_PER_ROUND = 5;
const DAY_MS = 24 * 60 * 60 * 1000;

export async function measureListing(stage: Stage): Promise<void> {
  const { cluster, client, settings } = stage;
  const { page, rounds, seconds } = settings;
  const task = client.task(stage.define('listed'));
  await addOldRuns(stage, task);
  const firstMs = new Map<RunState | undefined, number>();
  let started = 0;
  let handled = 0;
  for (const finished of settings.finished.toSorted((a, b) => a - b)) {
    {
      await using _worker = startWorker(task, () => void handled++, FILL_CONCURRENCY);
      await startMany(client, task, finished - started, 'succeed');
      started = Math.max(started, finished);
      await untilCount('runs were handled', started, () => handled);
    }
    // One page of runs blocks the only worker, so that another page stays queued.
    const gate = Promise.withResolvers<void>();
    await using blocked = new AsyncDisposableStack();
    const block = (): Promise<void> => {
      handled++;
      return gate.promise;
    };
    blocked.use(startWorker(task, block, page));
    blocked.defer(gate.resolve);
    await startMany(client, task, page, 'block');
    await untilCount('runs were handled', started + page, () => handled);
    await startMany(client, task, page, 'queue');
    started += 2 * page;
    await untilIdle(cluster, seconds / 4);
    for (const state of STATES) {
      const ms = await pageMs(task, state, page, rounds * PAGES_PER_ROUND);
      print({ part: 'list', finished, state: state ?? 'any', ms, growth: ms / firstMs.getOrInsert(state, ms) });
    }
  }
}

/** The failed, cancelled and waiting runs are the oldest, so a listing that scans would have to pass all others. */
async function addOldRuns({ client, settings: { page, checkout } }: Stage, task: Task): Promise<void> {
  const { Permanent } = builtClient(checkout);
  const stop = new AbortController();
  const working = task.work(
    async (input, step) => {
      if (input === 'fail') throw new Permanent('as planned');
      await step.sleep('day', DAY_MS);
    },
    { signal: stop.signal, onFailure: () => undefined },
  );
  const untilPageOf = (state: RunState, runs: number) =>
    untilCount(`runs are ${state}`, runs, async () => (await task.list({ state, limit: page })).length);
  const cancelled = await Promise.all(times(page, () => task.start('sleep')));
  await untilPageOf('waiting', page);
  await Promise.all(cancelled.map((run) => run.cancel()));
  await startMany(client, task, page, 'fail');
  await startMany(client, task, page, 'sleep');
  await untilPageOf('failed', page);
  await untilPageOf('waiting', page);
  stop.abort();
  await working;
}

/** The median of `pages` calls, after as many that warm up. */
async function pageMs(task: Task, state: RunState | undefined, limit: number, pages: number): Promise<number> {
  const list = async (): Promise<void> => {
    const runs = await task.list({ state, limit });
    const matching = runs.filter((run) => run.state === (state ?? run.state));
    assert.equal(new Set(matching.map(({ id }) => id)).size, limit, `the page of ${state ?? 'all'} runs is not full`);
  };
  return median((await repeat(list, 1, afterCalls(2 * pages))).latenciesMs.slice(pages));
}
