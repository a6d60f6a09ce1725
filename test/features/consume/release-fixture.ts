import type { TestContext } from 'node:test';
import type { ConsumerGroup, FlotillaClient } from '../../../src/client/index.ts';
import type { TestCluster } from '../../../src/testing/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';

interface Fixture {
  readonly cluster: TestCluster;
  readonly client: FlotillaClient;
  readonly warnings: string[];
  /** Differs in each test, because a process emits each warning once. */
  readonly name: string;
  /** Appends events such as `1/placed` below `/orders`. */
  readonly append: (...paths: string[]) => Promise<unknown>;
}

let tests = 0;

export async function setUp(context: TestContext): Promise<Fixture> {
  const cluster = await startTestCluster();
  context.after(() => cluster.close());
  const { client } = cluster;
  const append: Fixture['append'] = (...paths) =>
    client.append(paths.map((path) => ({ namespace: `/orders/${path}` })));
  return { cluster, client, append, warnings: captureWarnings(context), name: `release-${++tests}` };
}

/** Runs a worker until the backlog is empty or `isDone`, and returns the paths that it has handled. */
export async function drain<In>(
  group: Pick<ConsumerGroup<{ namespace: string }, In>, 'create' | 'info'> & {
    run(handler: (delivery: { event: { namespace: string } }) => void, options: { signal: AbortSignal }): Promise<void>;
  },
  isDone: () => boolean | Promise<boolean> = () =>
    group.info().then(({ backlog, backlogComplete }) => backlog === 0 && backlogComplete),
): Promise<string[]> {
  const handled: string[] = [];
  const stop = new AbortController();
  await group.create();
  const running = group.run(({ event }) => void handled.push(event.namespace.replace('/orders/', '')), {
    signal: stop.signal,
  });
  await until('the worker is done', isDone).finally(() => stop.abort());
  await running;
  return handled;
}
