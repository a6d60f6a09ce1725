import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuTimeUs } from '../harness/cpu-time.js';
import { sum } from '../harness/figures.js';
import { times } from '../harness/load.js';
import { cycle } from '../harness/payloads.js';
import { type Address, SUBSCRIPTIONS } from './backend.js';
import { Instance } from './instance.js';

/** Loads that share a deployment run in this order, because workers and projections keep running after their load. */
export const LOADS = ['load', 'command', 'recommended', 'job', 'application'] as const;
export type Load = (typeof LOADS)[number];
/** Requests per second over all instances, or two requests in flight in each. */
export type Rate = number | 'unpaced';

const INSTANCES = 4;
const DRAIN_TIMEOUT_MS = 120_000;
const DRAIN_POLL_MS = 50;
/** Limits the backlog of handlers that are slower than the requests. */
const WARM_UP_SLICE_SECONDS = 5;

interface Contents {
  readonly isTyped?: boolean;
  readonly aggregates: number;
  /** Seconds to wait after the import. */
  readonly pause: number;
}

interface Samples {
  readonly requests: number;
  readonly elapsedMs: number;
  readonly latenciesMs: readonly number[];
  /** From the creation of an event to each of its handlers. Only `application` has any. */
  readonly delaysMs: readonly number[];
}

/** The instances of the service, each with its own client of one store. */
export class Deployment implements AsyncDisposable {
  readonly instances: readonly Instance[];
  private unpacedMs = 0;

  private constructor(instances: readonly Instance[]) {
    this.instances = instances;
  }

  /** Fills an empty store, and starts the instances. */
  static async start(
    address: Address,
    { aggregates, pause, isTyped = false }: Contents,
    env = process.env,
  ): Promise<Deployment> {
    const start = () => Instance.start({ address, aggregates, isTyped }, env);
    // A separate process imports, so that no instance starts with optimized code.
    await using importer = await start();
    await importer.ask('fill', pause);
    return new Deployment(await Promise.all(times(INSTANCES, start)));
  }

  /** Starts the handlers that a load needs, and warms it up. */
  async prepare(load: Load, warmUpSeconds: number): Promise<void> {
    if (load === 'job') await this.onEach((instance) => instance.ask('startWorker'));
    if (load === 'application') {
      const nextInstance = cycle(this.instances);
      for (let at = 0; at < SUBSCRIPTIONS; at++) await nextInstance().ask('subscribe', `view${at}`);
    }
    await this.drive(load, 'unpaced', warmUpSeconds);
  }

  /** Continues until the deployment has been under full load for `totalSeconds`, including earlier measurements. */
  async warmUpTo(load: Load, totalSeconds: number): Promise<void> {
    while (this.unpacedMs < 1000 * totalSeconds)
      await this.drive(load, 'unpaced', Math.min(WARM_UP_SLICE_SECONDS, totalSeconds - this.unpacedMs / 1000));
  }

  /** Sends requests for `seconds`, then waits until all of their jobs and events are handled. */
  async drive(load: Load, rate: Rate, seconds: number): Promise<Samples> {
    const request = load === 'application' || load === 'recommended' ? 'command' : load;
    const send = (instance: Instance): Promise<number> =>
      rate === 'unpaced'
        ? instance.ask('sendUnpaced', request, seconds)
        : instance.ask('sendAtRate', request, seconds, rate / INSTANCES);
    const startMs = performance.now();
    const requests = sum(await this.onEach(send));
    const latenciesMs = await this.collect('latencies', requests);
    const delaysMs = load === 'application' ? await this.collect('delays', 2 * SUBSCRIPTIONS * requests) : [];
    const elapsedMs = performance.now() - startMs;
    if (rate === 'unpaced') this.unpacedMs += elapsedMs;
    return { requests, elapsedMs, latenciesMs, delaysMs };
  }

  cpuTimeUs(): number {
    return sum(this.instances.map(({ pid }) => cpuTimeUs(pid)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.onEach((instance) => instance[Symbol.asyncDispose]());
  }

  private async collect(kind: 'latencies' | 'delays', expected: number): Promise<number[]> {
    const timeout = AbortSignal.timeout(DRAIN_TIMEOUT_MS);
    let samples: number[] = [];
    for (;;) {
      samples = samples.concat(...(await this.onEach((instance) => instance.ask('take', kind))));
      if (samples.length >= expected) return samples;
      assert.ok(!timeout.aborted, `${expected - samples.length} of ${expected} deliveries did not reach a handler`);
      await sleep(DRAIN_POLL_MS);
    }
  }

  private onEach<Result>(run: (instance: Instance) => Promise<Result>): Promise<Result[]> {
    return Promise.all(this.instances.map(run));
  }
}
