/** Runs a program as a task, whose workers are stopped and crashed, and notes the same facts as plain-function.ts. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { seededRandom } from '../../src/base/index.ts';
import { defineTask } from '../../src/client/index.ts';
import { type Attempt, currentAttempt, interruptible } from './interruptible.ts';
import { outageError, type PlainExecution } from './plain-function.ts';
import { ATTEMPTS, CHILD_OUTPUT, firstInputOf, handle, INPUT, show, showError, TICK_MS } from './plain-handler.ts';
import { VALUES } from './plain-programs.ts';

/** How likely each interruption is at each of its points. All but the last force a replay after every step. */
export const INTERRUPTIONS = [
  { name: 'a stop during every step', stop: 1, during: 0, before: 0, after: 0 },
  { name: 'a crash after every write', stop: 0, during: 0, before: 0, after: 1 },
  { name: 'a stop during every step, and a crash before every write', stop: 1, during: 0, before: 1, after: 0 },
  { name: 'a crash during every step, and after every write', stop: 0, during: 1, before: 0, after: 1 },
  { name: 'a few stops and crashes', stop: 0.2, during: 0.1, before: 0.1, after: 0.1 },
];

/** Ten crashes without a recorded step would fail the run. */
const CRASHES_IN_A_ROW = 8;
/** The workers have a later release than the root's starter, with one more default. */
const WORKER_INPUT = INPUT.extend({ nonce: z.string().default(() => randomUUID()) });
const outsideHandlers = AsyncLocalStorage.snapshot();

interface Worker {
  readonly definition;
  readonly stopping: AbortController;
  /** The steps that wait for a later tick. */
  readonly slowSteps: Set<{ readonly attempt: Attempt; readonly run: string }>;
}

/** The job is redelivered. This delivery stays in the process, but ends at its next call to the cluster. */
function crash(attempt: Attempt): void {
  attempt.pause();
  attempt.pass = async () => throwIfCrashed(attempt);
}

function throwIfCrashed({ isZombie }: Attempt): void {
  if (isZombie) throw new Error('the worker has crashed');
}

export class TaskExecution {
  readonly facts = new Map<string, string>();
  /** What is wrong, whatever the plain function does. */
  readonly violations: string[] = [];
  readonly counts = {
    effects: 0,
    replays: 0,
    stops: 0,
    crashes: 0,
    repeats: 0,
    retries: 0,
    cancellations: 0,
    restarts: 0,
    messages: 0,
    bases: 0,
  };
  /** For the report of a difference. */
  readonly log: string[] = [];
  readonly plain: PlainExecution;
  readonly interruptions;
  readonly root;
  private readonly child;
  private readonly stage;
  private readonly workerClient;
  private readonly random;
  /** The keys of the steps that fail until the next `retry()`. */
  private readonly outages: Set<string>;
  /** The ticks at which the root is cancelled and retried. */
  private readonly cancellations: readonly number[];
  private readonly workers = new Set<Worker>();
  private readonly working: Promise<void>[] = [];
  /** By `ROUND LABEL`. */
  private readonly runs = new Map<string, object>();
  /** By the key of an effect, the delivery that has had it last. */
  private readonly effects = new Map<string, Attempt>();
  /** Values that must not change: idempotency keys, generated defaults, and the ticks at which slow steps end. */
  private readonly constants = new Map<string, unknown>();
  private readonly hiccups = new Set<string>();
  /** By namespace, the points at which a run has crashed since its handler last saw something new. */
  private readonly crashes = new Map<string, Set<string>>();
  private metOutages: string[] = [];
  private round = 0;

  /** plain-comparison.ts defines the `stage`. */
  constructor(stage, plain: PlainExecution, { outages, cancellations }) {
    const { seed } = plain.program;
    const options = { input: WORKER_INPUT, attempts: ATTEMPTS, backoffMs: 10 };
    this.stage = stage;
    this.plain = plain;
    this.outages = new Set(outages);
    this.cancellations = cancellations;
    this.random = seededRandom(-seed);
    this.interruptions = INTERRUPTIONS[seed % INTERRUPTIONS.length];
    this.root = defineTask(`root-${seed}`, options);
    this.child = defineTask(`child-${seed}`, { ...options, output: CHILD_OUTPUT });
    this.workerClient = interruptible(stage.cluster.connect(), (attempt, point) => {
      if (!point.endsWith('read')) this.maybeCrash(attempt, point, point.split(' ')[0]);
    });
  }

  async start(): Promise<void> {
    this.startWorker(this.root);
    if (Object.keys(this.plain.program.runs).length > 1) this.startWorker(this.child);
    const starter = this.stage.client.task(defineTask(this.root.name, { input: INPUT }));
    this.runs.set('0 root', await starter.start(firstInputOf(this.plain.program), { id: 'root' }));
  }

  /** Does what comes from outside at this tick. */
  async interfere(): Promise<void> {
    const { signals, program } = this.plain;
    if (this.cancellations.includes(this.stage.tick())) await this.cancelAndRetry();
    for (const { run, name } of signals.filter(({ tick }) => tick === this.stage.tick()))
      this.note(`send to ${run} ${name}`, String(await this.runs.get(run)?.send(name, VALUES[program.values[name]]())));
  }

  /** The retry either overtakes the worker that ends the run, or follows it. */
  private async cancelAndRetry(): Promise<void> {
    const run = this.runs.get(`${this.round} root`);
    this.count('cancellations', await run.cancel());
    if (this.random() < 0.5) await this.stage.cluster.advanceTime(10);
    await this.retry({});
  }

  private async retry(options): Promise<void> {
    const refused = (error) => this.violations.push(`retry() was refused: ${error.message}`);
    await this.runs.get('0 root').retry(options).catch(refused);
  }

  /** Acts as the operator, once the root has ended. */
  async rootEnded(): Promise<void> {
    const run = this.runs.get('0 root');
    const info = await run.info();
    if (info.state !== 'failed') return;
    if (this.metOutages.length > 0) {
      for (const key of this.metOutages.splice(0)) this.outages.delete(key);
      this.count('retries', showError(info.error));
      await this.retry({});
    } else if (this.plain.program.restarts && this.round === 0) {
      this.noteEnd('0 root', info);
      this.runs.set(`${++this.round} root`, run);
      this.count('restarts', showError(info.error));
      await this.retry({ restart: true });
    }
  }

  /** Adds the facts that the cluster has stored. */
  async finish(): Promise<void> {
    for (const [key, run] of this.runs)
      if (!key.endsWith('prelude') && !this.facts.has(`end of ${key}`)) this.noteEnd(key, await run.info());
    const glob = [this.root, this.child].map(({ name }) => `/_tasks/${name}/*`);
    this.counts.bases = (await Array.fromAsync(this.stage.client.read({ glob, tags: ['task-base:'] }))).length;
    const progress = new Map<string, string[]>();
    for await (const event of this.stage.client.read({ glob, types: ['began', 'step', 'wait', 'end'] })) {
      const data = event.json();
      const value = event.type === 'step' ? data.progress?.[0] : (data.record ?? data).progress;
      const names = value && progress.getOrInsert(value.run, []);
      if (names && names.at(-1) !== value.name) names.push(value.name);
    }
    for (const [run, names] of progress) this.note(`progress of ${run}`, names.join());
  }

  async stop(): Promise<void> {
    for (const { stopping, slowSteps } of this.workers) {
      stopping.abort();
      for (const { attempt } of slowSteps) crash(attempt);
    }
    this.workers.clear();
    await Promise.all(this.working);
  }

  private count(what: string, detail: string): void {
    this.counts[what]++;
    this.log.push(`${this.stage.tick()} ${what}: ${detail}`);
  }

  private note(key: string, what: string): void {
    const before = this.facts.getOrInsert(key, what);
    if (before !== what) this.violations.push(`${key} has changed from ${before} to ${what}`);
  }

  private noteEnd(key: string, { state, output, error, endedAt }): void {
    if (state === 'cancelled') return;
    const outcome = state === 'failed' ? showError(error) : show(output);
    this.note(`end of ${key}`, `${state} with ${outcome} at ${endedAt && this.stage.tick(endedAt.getTime())}`);
  }

  private keepConstant(what: string, value: unknown): void {
    if (this.constants.getOrInsert(what, value) !== value) this.violations.push(`${what} has changed`);
  }

  private startWorker(definition): void {
    const worker = { definition, stopping: new AbortController(), slowSteps: new Set() };
    const handler = ({ nonce, ...input }, step) => {
      const key = `${input.round ?? this.round} ${input.label}`;
      if (this.runs.has(key)) this.counts.replays++;
      else this.runs.set(key, this.stage.client.task(definition).get(step.id));
      return handle(this.plain.program, this.worldOf(worker, key, nonce), input, step);
    };
    const options = { signal: worker.stopping.signal, maxRunMs: 100 * TICK_MS, onFailure: () => undefined };
    this.workers.add(worker);
    this.working.push(outsideHandlers(() => this.workerClient.task(definition).work(handler, options)));
  }

  /** A stopping worker keeps a run until its running steps have ended, so a slow one would delay the other branches. */
  private maybeStop(worker: Worker, key: string): void {
    if (this.random() >= this.interruptions.stop || worker.slowSteps.size > 0 || !this.workers.delete(worker)) return;
    this.count('stops', key);
    outsideHandlers(() => worker.stopping.abort());
    this.startWorker(worker.definition);
  }

  /** After a crash, a handler that has thrown would not call its running steps again, so such a run is spared. */
  private maybeCrash(attempt: Attempt, point: string, when: string): void {
    const points = this.crashes.getOrInsert(attempt.namespace, new Set());
    if (attempt.isZombie || points.has(point) || points.size >= CRASHES_IN_A_ROW) return;
    const slowSteps = [...this.workers].flatMap((worker) => [...worker.slowSteps]);
    if (slowSteps.some((step) => step.attempt === attempt && this.plain.drained.has(step.run))) return;
    if (this.random() >= this.interruptions[when]) return;
    points.add(point);
    this.count('crashes', `${point} in ${attempt.namespace.slice(-12)}`);
    crash(attempt);
  }

  private worldOf(worker: Worker, run: string, nonce: string) {
    const attempt = currentAttempt.getStore();
    const hasSlowStep = () => worker.slowSteps.values().some((step) => step.attempt === attempt);
    return {
      round: this.round,
      childTask: this.child,
      saw: (key, what) => {
        if (attempt.isZombie) return;
        if (!this.facts.has(`view of ${key}`)) this.crashes.delete(attempt.namespace);
        this.note(`view of ${key}`, what);
      },
      begin: async (key, { idempotencyKey }) => {
        throwIfCrashed(attempt);
        if (worker.stopping.signal.aborted) this.violations.push(`a stopping worker has started ${key}`);
        this.keepConstant(`the idempotency key of ${key}`, idempotencyKey);
        this.keepConstant(`the step with the idempotency key ${idempotencyKey}`, key);
        this.keepConstant(`the generated default of ${run}`, nonce);
        if (!this.outages.has(key)) return;
        this.metOutages.push(key);
        throw outageError();
      },
      work: (key, ticks, { signal }) => this.work(worker, { attempt, run }, key, ticks, signal),
      effect: async (key, what, context) => {
        // Steps that were called together have all begun after this turn.
        await nextTurn();
        throwIfCrashed(attempt);
        await this.noteEffect(attempt, key, what, context.attempt);
        this.maybeStop(worker, key);
        this.maybeCrash(attempt, `during ${key}`, 'during');
        throwIfCrashed(attempt);
      },
      other: async (_name, how) => {
        if (how === 'microtasks') for (let left = 20; left > 0; left--) await Promise.resolve();
        // Beside a slow step, the cluster's time would skip ahead during a real timer.
        else await (how === 'timer' && !hasSlowStep() ? sleep(1) : nextTurn());
      },
      hasHiccup: (key) => {
        const isFirst = !this.hiccups.has(key);
        this.hiccups.add(key);
        return isFirst && !hasSlowStep();
      },
      send: (name, value) => this.runs.get(run).send(name, value),
      post: (text) => {
        this.count('messages', text);
        return this.runs.get(run).send('message', text, { id: text });
      },
    };
  }

  /** Like a service that honours the idempotency key, a repeated call waits for the work that the first has begun. */
  private async work(worker: Worker, slowStep, key: string, ticks: number, aborted: AbortSignal): Promise<void> {
    const tick = this.constants.getOrInsert(`the last tick of ${key}`, this.stage.tick() + ticks);
    const crashed = new AbortController();
    const signal = AbortSignal.any([aborted, crashed.signal]);
    worker.slowSteps.add(slowStep);
    void slowStep.attempt.lost.promise.then(() => crashed.abort());
    await this.stage.untilTick(tick, signal).finally(() => worker.slowSteps.delete(slowStep));
    signal.throwIfAborted();
  }

  private async noteEffect(attempt: Attempt, key: string, what: string, number: number): Promise<void> {
    const effect = `effect of ${key} attempt ${number}`;
    const earlier = this.effects.get(effect);
    this.effects.set(effect, attempt);
    this.note(effect, `${what} at ${this.stage.tick()}`);
    this.count(earlier === undefined ? 'effects' : 'repeats', `${key} attempt ${number}`);
    if (earlier === undefined) return;
    const [round, label, name] = key.split(' ');
    const { steps } = await this.runs.get(`${round} ${label}`).info();
    const { state = 'open', failures = 0 } = steps.find((step) => step.name === name) ?? {};
    if (!earlier.isZombie) this.violations.push(`${effect} was repeated without a crash`);
    else if (!attempt.isZombie && (state !== 'open' || failures >= number))
      this.violations.push(`${effect} was repeated although it was recorded`);
  }
}
