/** The clients and task workers of the last release and of this checkout, on one node. */
import * as current from '../../../src/client/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { LAST_RELEASE, releasedClientModule } from './release-build.ts';

export class Release {
  readonly name: 'old' | 'new';
  readonly module: typeof current;
  readonly client: current.FlotillaClient;
  /** The definitions of the parent task and of its children. */
  readonly tasks;
  private readonly stops: (() => Promise<void>)[] = [];

  constructor(name: Release['name'], module: typeof current, hosts: string) {
    this.name = name;
    this.module = module;
    this.client = new module.FlotillaClient({ hosts });
    const define = (task: string) => module.defineTask(task, { backoffMs: 50 });
    this.tasks = { flow: define('flow'), part: define('part') };
  }

  task(name: 'flow' | 'part') {
    return this.client.task(this.tasks[name]);
  }

  /** Starts a worker, whose handler also gets this release. Returns a function that stops it. */
  work(name: 'flow' | 'part', handler, options = {}): () => Promise<void> {
    const stopping = new AbortController();
    const settings = { signal: stopping.signal, onFailure: () => undefined, ...options };
    const working = this.task(name).work((input, step) => handler(input, step, this), settings);
    const stop = () => {
      stopping.abort();
      return working;
    };
    this.stops.push(stop);
    return stop;
  }

  /**
   * Runs a worker of `flow` until a run has left it, or it has thrown without calling the handler. Returns that error.
   * A step's signal is aborted before the worker takes its next job, so the handler is called at most once.
   */
  async takeTurn(handler): Promise<unknown> {
    let turn: { error?: unknown } | undefined;
    const end = (error?: unknown) => {
      turn ??= { error };
      void stop();
    };
    const watched = (input, step) => {
      step.signal.addEventListener('abort', () => end());
      return handler(input, step, this);
    };
    const stop = this.work('flow', watched, { concurrency: 1, onFailure: end });
    const { error } = await until(`the ${this.name} worker has had its turn`, () => turn, { everyMs: 5 });
    await stop();
    return error;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await using _ = this.client;
    await Promise.all(this.stops.map((stop) => stop()));
  }
}

export function withBothReleases(body: (releases: Record<Release['name'], Release>) => Promise<void>) {
  return withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const { address } = cluster.node(1);
    await using old = new Release('old', await releasedClientModule(LAST_RELEASE), address);
    await using latest = new Release('new', current, address);
    await body({ old, new: latest });
  });
}
