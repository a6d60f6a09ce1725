import assert from 'node:assert/strict';
import type { defineTask, FlotillaClient } from '../../../../src/client/index.ts';
import { until } from '../../../support/until.ts';

/** A workflow with a step, a signal, a sleep and a child. For the input 2 and the signal 10, its output is 15. */
export function workflowOf(client: FlotillaClient, define: typeof defineTask, name: string) {
  const increment = define(`${name}-child`);
  const task = client.task(define(name));
  const handler = async (input: number, step) => {
    await step.progress('started');
    const doubled = await step.run('double', () => 2 * input);
    const added = await step.waitFor('add');
    await step.sleep('pause', 1);
    return await step.call('increment', increment, doubled + added);
  };
  /** Starts the workers, and returns a function that stops them. */
  const work = () => {
    const stop = new AbortController();
    const workers = Promise.all([
      task.work(handler, { signal: stop.signal }),
      client.task(increment).work((input: number) => input + 1, { signal: stop.signal }),
    ]);
    return async () => {
      stop.abort();
      await workers;
    };
  };
  return { task, work };
}

/** `define` must be from the same release as the client. */
export async function useTasks(client: FlotillaClient, define: typeof defineTask): Promise<void> {
  const { task, work } = workflowOf(client, define, 'sum');
  const run = await task.start(2, { id: 'first' });
  const stop = work();
  try {
    await until('the run waits', async () => (await run.info()).state === 'waiting');
    assert.equal(await run.cancel(), 'cancelled');
    await assert.rejects(run.result(), { code: 'RUN_CANCELLED' });
    await run.retry();
    assert.equal(await run.send('add', 10), true);
    assert.equal(await run.result(), 15);
    assert.deepEqual(
      (await task.list({ state: 'succeeded' })).map(({ id }) => id),
      ['first'],
    );
  } finally {
    await stop();
  }
}
