/** What the measurements of scale have in common. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient, Task, TaskDefinition } from '../../src/client/index.ts';
import type { Cluster } from '../harness/cluster.ts';
import { sum } from '../harness/figures.ts';
import { times } from '../harness/load.ts';
import type { TaskSettings } from './settings.ts';

export interface Stage {
  readonly cluster: Cluster;
  readonly client: FlotillaClient;
  readonly settings: TaskSettings;
  /** `defineTask()` of the measured checkout. */
  define(name: string): TaskDefinition;
}

const BATCH_RUNS = 500;
const STALL_MS = 120_000;
const POLL_MS = 50;

export async function startMany(client: FlotillaClient, task: Task, runs: number, input: unknown): Promise<void> {
  for (let first = 0; first < runs; first += BATCH_RUNS)
    await client.append(
      times(Math.min(BATCH_RUNS, runs - first), () => task.draft(input, { id: crypto.randomUUID() })),
    );
}

/** Fails if the count stops growing before it has reached `goal`. */
export async function untilCount(what: string, goal: number, count: () => number | Promise<number>): Promise<void> {
  let last = { count: -1, atMs: 0 };
  for (let current = await count(); current < goal; current = await count()) {
    if (current > last.count) last = { count: current, atMs: performance.now() };
    assert.ok(performance.now() - last.atMs < STALL_MS, `only ${current} of ${goal} ${what}`);
    await sleep(POLL_MS);
  }
}

/** Disposing waits until the running handlers have ended and their results are stored. */
export function startWorker(task: Task, handler: Parameters<Task['work']>[0], concurrency: number): AsyncDisposable {
  const stop = new AbortController();
  const working = task.work(handler, { concurrency, signal: stop.signal });
  return {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await working;
    },
  };
}

/** The number of a run's events, and the size of their data. */
export async function dataBytesOf(
  client: FlotillaClient,
  task: string,
  id: string,
): Promise<{ events: number; dataBytes: number }> {
  const namespace = `/_tasks/${task}/${id}`;
  const sizes = await Array.fromAsync(
    client.read({ glob: [namespace, `/$due${namespace}`] }),
    ({ data }) => data.length,
  );
  return { events: sizes.length, dataBytes: sum(sizes) };
}

/** The size of the events that the nodes have sent to clients. */
export async function sentBytes({ nodes }: Cluster): Promise<number> {
  const metrics = (await Promise.all(nodes.map((node) => node.metrics()))).join('\n');
  const samples = metrics.matchAll(/^flotilla_events_out_bytes_total\S* (\S+)$/gm);
  return sum(Array.from(samples, ([, value]) => Number(value)));
}
