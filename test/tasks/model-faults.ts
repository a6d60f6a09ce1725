/**
 * The faults that the models of tasks share. The seed selects them, but not their exact timing. Any call of a worker
 * can be preceded or followed by the worker's death or pause, by a step of a zombie, or by an operation on its run.
 * A call or its response can also be delayed, while the other workers and the run's zombies continue.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Random, seededRandom } from '../../src/base/index.ts';
import { ifRemoved } from '../../src/tasks/index.ts';
import { type Attempt, interruptible, withoutTail } from './interruptible.ts';

export const ALL = '/_tasks/**/*';
/** Well below the number of interruptions that fails a run. */
const FAULTS_PER_JOB = 3;
/**
 * One in so many points has a pause or a delay. Reads are frequent, and the races are in the few calls with which a job
 * takes a run over, so uniform odds would need hundreds of seeds to reach them.
 */
const ODDS = {
  read: { pause: 60, delay: 30 },
  job: { pause: 30, delay: 1 },
  began: { pause: 12, delay: 8 },
  cancelScheduled: { pause: 12, delay: 4 },
  other: { pause: 12, delay: 12 },
};
/** The same for the pause of a job that is about to replace its run's timer. */
const TAKEOVER_ODDS = 2;
/** The longest real time for which one call waits for another. A zombie can also wait for something else. */
const DELAY_MS = 100;

export abstract class FaultModel {
  protected readonly counts: Record<string, number> = {};
  protected readonly violations: string[] = [];
  protected readonly cluster;
  protected readonly client;
  private readonly random: Random;
  private readonly faults = new Map<string, number>();
  private readonly zombies = new Set<Attempt>();
  private readonly lastPoints = new WeakMap<Attempt, string>();
  /** Resolved when any job has finished a call. */
  private nextCall = Promise.withResolvers<void>();
  protected readonly workers: (() => Promise<unknown>)[] = [];
  private readonly pending = new Set<Promise<unknown>>();
  private isCalm = false;

  constructor(cluster, seed: number) {
    this.cluster = cluster;
    this.client = cluster.client;
    this.random = seededRandom(seed);
  }

  /** Runs the model's workers on a client until `options.signal` is aborted. */
  protected abstract work(client, options): Promise<unknown>;

  /** Performs a random operation on the run of a job. */
  protected abstract operateOn(namespace: string): Promise<void>;

  /** One in so many writes meets an operation at this point. */
  protected operationOdds(_point: string): number {
    return 20;
  }

  /** Returns what has happened. */
  summary(): string {
    const counts = Object.entries(this.counts).filter(([what]) => !what.startsWith('calls of'));
    return counts.map(([what, count]) => `${count} ${what}`).join(', ');
  }

  protected below(count: number): number {
    return Math.floor(this.random() * count);
  }

  protected pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)];
  }

  protected count(what: string): number {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
    return this.counts[what];
  }

  protected startWorker(): void {
    const stopping = new AbortController();
    const attempts = new Set<Attempt>();
    const client = interruptible(this.cluster.connect(), async (attempt, point) => {
      attempts.add(attempt);
      if (point.startsWith('after')) {
        this.nextCall.resolve();
        this.nextCall = Promise.withResolvers();
      }
      if (stopping.signal.aborted) attempt.pause();
      else if (!this.isCalm) await this.interfere(attempt, point);
    });
    if (this.below(2) === 0) withoutTail(client);
    const working = this.work(client, { signal: stopping.signal, stopTimeoutMs: 1, onFailure: () => undefined });
    this.workers.push(() => {
      stopping.abort();
      for (const attempt of attempts) if (!this.zombies.has(attempt)) attempt.pause();
      return working;
    });
  }

  private async interfere(attempt: Attempt, point: string): Promise<void> {
    if (attempt.isZombie) return;
    const [, call] = point.split(' ');
    const odds = ODDS[call] ?? ODDS.other;
    const isWrite = call !== 'read' && call !== 'job';
    // Only a message asks for the state of the timer, and it then claims the run.
    const isTakeover = point === 'before began' && this.lastPoints.get(attempt) === 'after job';
    this.lastPoints.set(attempt, point);
    if (this.below(odds.delay) === 0) await this.delay(attempt);
    else if (this.below(isWrite ? 3 : 8) === 0) await this.resumeZombies(attempt, 1);
    if (isWrite && this.below(this.operationOdds(point)) === 0) await this.operateOn(attempt.namespace);
    const faults = this.faults.get(attempt.jobId) ?? 0;
    if (faults >= FAULTS_PER_JOB || this.below(isTakeover ? TAKEOVER_ODDS : odds.pause) > 0) return;
    this.faults.set(attempt.jobId, faults + 1);
    attempt.pause();
    if (this.below(3) === 0) this.count('killed jobs');
    else this.zombies.add(attempt);
  }

  /** Holds a job back, which keeps its lease, until the others have made a few calls. */
  private async delay(attempt: Attempt): Promise<void> {
    this.count('delays');
    const calls = 1 + this.below(4);
    if (await this.resumeZombies(attempt, calls)) return;
    const late = sleep(this.below(DELAY_MS));
    for (let left = calls; left > 0; left--) await Promise.race([this.nextCall.promise, late]);
  }

  /** Waits until each zombie of the job's run has made this number of calls. Returns whether there was any. */
  private async resumeZombies({ namespace }: Attempt, calls: number): Promise<boolean> {
    const zombies = [...this.zombies].filter((zombie) => zombie.namespace === namespace);
    for (const zombie of zombies) this.zombies.delete(zombie);
    for (const zombie of zombies) {
      this.count('zombies');
      for (let left = calls; left > 0; left--) await Promise.race([zombie.resume(), sleep(DELAY_MS)]);
    }
    return zombies.length > 0;
  }

  /** An error is a violation, unless a fault or the state of the run explains it. */
  protected perform(id: string, operation: () => Promise<unknown>): Promise<void> {
    const done = operation()
      .catch((error) => {
        if (!['NOT_FOUND', 'CONDITION_FAILED'].includes(error.code) && !error.uncertain && !error.retryable)
          this.violations.push(`an operation on ${id} threw ${error.stack}`);
      })
      .finally(() => this.pending.delete(done));
    this.pending.add(done);
    return done;
  }

  /** Only an erasure that a fault has interrupted is repeated. */
  protected async eraseRun(id: string): Promise<void> {
    const tags = [`run:${id}`];
    for (let isErased = false; !isErased;) {
      const erasure = await this.client.erase({ tags }).catch((error) => {
        if (!error.uncertain && !error.retryable) throw error;
      });
      isErased = erasure !== undefined;
    }
    this.count('erasures');
    const left = () => Array.fromAsync(this.client.read({ glob: ALL, tags })).catch(ifRemoved(left));
    for (const { type } of await left()) this.violations.push(`${type} has outlasted the erasure of ${id}`);
  }

  protected async finishOperations(): Promise<void> {
    while (this.pending.size > 0) await Promise.all(this.pending);
  }

  protected async endFaults(): Promise<void> {
    this.isCalm = true;
    await this.finishOperations();
    for (const zombie of this.zombies) void zombie.resume();
  }
}
