import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { until } from '../until.ts';

const LOADS = ['command', 'read', 'tail', 'projection', 'ordered', 'delayed', 'recurring', 'erasure'] as const;
type Load = (typeof LOADS)[number];

/** Runs each kind of an application's work at a low rate, and records when it makes progress. */
export class SteadyLoads {
  readonly failures: string[] = [];
  private readonly doneMs = new Map<Load, number[]>(LOADS.map((load) => [load, []]));
  private readonly stopping = new AbortController();
  private readonly running: Promise<void>[] = [];

  static async start(client: FlotillaClient): Promise<SteadyLoads> {
    const loads = new SteadyLoads();
    await client.recurring('tick').set({ everyMs: 1000, event: { namespace: '/recurring' } });
    loads.write(client);
    loads.consume(client);
    await loads.progress();
    return loads;
  }

  /** Waits for two more steps of each load, because the first may have been nearly complete. */
  async progress(): Promise<void> {
    const sinceMs = performance.now();
    const stuck = () => LOADS.filter((load) => (this.doneMs.get(load)?.at(-2) ?? 0) < sinceMs);
    await until('each load continues', () => stuck().length === 0, { state: () => `${stuck()}\n${this.failures}` });
  }

  /** The longest time without progress of each load. */
  longestGapsMs(sinceMs: number): Record<string, number> {
    const gaps = [...this.doneMs].map(([load, done]) => {
      const times = [sinceMs, ...done.filter((ms) => ms > sinceMs), performance.now()];
      return [load, Math.round(Math.max(...times.map((ms, at) => ms - (times[at - 1] ?? ms))))];
    });
    return Object.fromEntries(gaps);
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await Promise.all(this.running);
  }

  private write(client: FlotillaClient): void {
    const count = client.aggregate('/ordered', 0, (sum) => sum + 1);
    this.repeat('command', 200, async (turn) => {
      const decide = (n: number) => [{ namespace: '/ordered', data: { n } }];
      await count.change(decide, { idempotencyKey: `command-${turn}` });
      await client.produce({ namespace: '/delayed', delayMs: 100 });
    });
    this.repeat('read', 200, async () => {
      let n = 0;
      for await (const event of client.read({ glob: '/ordered', consistency: 'confirmed' }))
        assert.deepEqual(event.value(), { n: n++ });
    });
    this.repeat('erasure', 1500, async (turn) => {
      const tags = [`person:${turn}`];
      await client.produce({ namespace: '/people', tags });
      await client.erase({ tags });
    });
  }

  private consume(client: FlotillaClient): void {
    const { signal } = this.stopping;
    setMaxListeners(0, signal);
    for (const load of ['ordered', 'delayed', 'recurring'] as const) {
      const group = client.group(load, { glob: `/${load}`, order: load === 'ordered' ? 'namespace' : 'none' });
      this.repeat(load, 200, () => group.run(() => this.done(load), { signal }));
    }
    const projection = client.projection('counts', { glob: '/ordered' });
    this.repeat('projection', 200, () => projection.run(() => this.done('projection'), { signal }));
    this.repeat('tail', 200, async () => {
      for await (const _ of client.tail({ glob: '/ordered', signal })) this.done('tail');
    });
  }

  private done(load: Load): void {
    this.doneMs.get(load)?.push(performance.now());
  }

  private repeat(load: Load, pauseMs: number, step: (turn: number) => Promise<unknown>): void {
    const { signal } = this.stopping;
    const run = async (): Promise<void> => {
      for (let turn = 0; !signal.aborted; turn++) {
        await step(turn).then(
          () => this.done(load),
          (error) => signal.aborted || this.failures.push(`${load}: ${error.code}: ${error.message}`),
        );
        await sleep(pauseMs);
      }
    };
    this.running.push(run());
  }
}
