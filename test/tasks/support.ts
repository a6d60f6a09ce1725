import { once } from 'node:events';
import { defineTask } from '../../src/client/index.ts';
import { runNamespace } from '../../src/tasks/index.ts';
import { createTestCluster } from '../../src/testing/index.ts';
import { until } from '../support/until.ts';

export const HOUR = 3_600_000;
export const DAY = 24 * HOUR;

/** A test cluster whose workers stop before it closes. */
export async function taskCluster(options?) {
  const cluster = await createTestCluster(options);
  const stops: (() => Promise<void>)[] = [];
  const work = (definition, handler, { client = cluster.client, ...workOptions } = {}) => {
    const stopping = new AbortController();
    const defaults = { onFailure: () => undefined, stopTimeoutMs: 1, signal: stopping.signal };
    const working = client.task(definition).work(handler, { ...defaults, ...workOptions });
    const stop = () => {
      stopping.abort();
      return working;
    };
    stops.push(stop);
    return stop;
  };
  return {
    cluster,
    client: cluster.client,
    work,
    /** Defines a task, and starts a worker for it. */
    serve(name, handler, taskOptions?, workOptions?) {
      const definition = defineTask(name, taskOptions);
      work(definition, handler, workOptions);
      return cluster.client.task(definition);
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(stops.map((stop) => stop())).finally(() => cluster.close());
    },
  };
}

export async function untilState(run, state: string) {
  await until(`run ${run.id} is ${state}`, async () => (await run.info()).state === state);
  return await run.info();
}

/** Work that ends only when it is aborted. */
export async function hang({ signal }): Promise<never> {
  if (!signal.aborted) await once(signal, 'abort');
  throw signal.reason;
}

/** The events of one type that a run has stored. */
export function eventsOfRun(kit, task: string, id: string, type: string) {
  return Array.fromAsync(kit.client.read({ glob: runNamespace({ task, id }), types: [type] }));
}

/** Handles to the children of a run's first step that has any. */
export async function childrenOf(kit, run) {
  const { task, ids } = (await run.info()).steps.find(({ children }) => children).children;
  return ids.map((id) => kit.client.task(defineTask(task)).get(id));
}

export function statesOf(runs) {
  return Promise.all(runs.map(async (run) => (await run.info()).state));
}
