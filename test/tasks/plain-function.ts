/**
 * Runs a program as a plain async function, on virtual time. Its `step` stores nothing and replays nothing, and shares
 * only the error classes with the product. It follows the laws in what a plain function leaves open: what becomes of
 * unfinished work when the function has ended.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Permanent, RetryAfter, StepFailed } from '../../src/client/index.ts';
import {
  ATTEMPTS,
  CHILD_OUTPUT,
  firstInputOf,
  handle,
  INPUT,
  scope,
  show,
  showError,
  TICK_MS,
} from './plain-handler.ts';
import { type Program, VALUES } from './plain-programs.ts';

const NEVER = () => new Promise<never>(() => undefined);

export function outageError() {
  return Object.assign(new Permanent('planned outage'), { code: 'OUTAGE' });
}

function isOutage(error): boolean {
  return showError(error).includes('OUTAGE');
}

/** One call of the handler. */
class PlainRun {
  /** `ending`: the handler has thrown, and only its running steps continue. */
  private state: 'open' | 'ending' | 'ended' = 'open';
  private readonly plain: PlainExecution;
  private readonly input;
  private readonly key: string;
  private readonly children: PlainRun[] = [];
  private readonly running = new Set<Promise<unknown>>();
  private readonly signals = new Map<string, PromiseWithResolvers<unknown>>();
  private openWaits = 0;

  constructor(plain: PlainExecution, input) {
    this.plain = plain;
    this.input = INPUT.parse(input);
    this.key = `${plain.round} ${input.label}`;
  }

  async call(outputSchema?) {
    const { plain, key } = this;
    try {
      const result = await scope.exit(() => handle(plain.program, this.world(), this.input, this.steps()));
      if (result.restartsWith !== undefined) {
        this.cancel();
        plain.rootInput = result.restartsWith;
        return new PlainRun(plain, plain.rootInput).call();
      }
      const output = outputSchema?.parse(result) ?? result;
      await this.end(`succeeded with ${show(output)}`);
      return output;
    } catch (error) {
      if (this.state === 'open' && !(error instanceof Permanent) && this.running.size > 0) {
        this.state = 'ending';
        plain.drained.add(key);
        await Promise.allSettled(this.running);
      }
      await this.end(`failed with ${showError(error)}`);
      throw error;
    }
  }

  private async end(outcome: string): Promise<void> {
    if (this.state === 'ended') await NEVER();
    this.plain.facts.set(`end of ${this.key}`, `${outcome} at ${this.plain.now}`);
    if (!outcome.includes('OUTAGE')) this.plain.retriable.delete(this.key);
    this.cancel();
  }

  private cancel(): void {
    this.state = 'ended';
    for (const child of this.children) child.cancel();
  }

  private signal(name: string) {
    return this.signals.getOrInsertComputed(name, () => Promise.withResolvers());
  }

  private after(key: string, ticks: number, isWanted = () => true): Promise<void> {
    return this.plain.after(ticks, key, () => this.state === 'open' && isWanted());
  }

  /** The handler gets no outcome once it has ended. */
  private settle(work: Promise<unknown>): Promise<unknown> {
    const outcome = () => (this.state === 'open' ? work : NEVER());
    this.plain.retriable.delete(this.key);
    work.catch((error) => this.plain.noteFailure(this.key, error));
    const settled = work.then(outcome, outcome);
    settled.catch(() => undefined);
    return settled;
  }

  private wait(work: Promise<unknown>): Promise<unknown> {
    this.openWaits++;
    return this.settle(work.finally(() => this.openWaits--));
  }

  private async runStep(name: string, fn, attempts: number) {
    for (let attempt = 1, errors = 0; ; attempt++) {
      const called = fn({ attempt });
      this.running.add(called);
      try {
        return await called.finally(() => this.running.delete(called));
      } catch (error) {
        const isDeferral = error instanceof RetryAfter;
        if (error instanceof Permanent || (!isDeferral && ++errors === attempts)) throw new StepFailed(name, error);
        const ticks = isDeferral ? error.delayMs / TICK_MS : 0;
        this.plain.markBusy(name, ticks + 1);
        await this.wait(this.after(`${name} defer`, ticks));
      }
    }
  }

  private async waitFor(name: string, timeoutMs: number | undefined) {
    const { plain } = this;
    const { promise, resolve } = this.signal(name);
    const ticks = plain.program.ticks[`${name} signal`];
    let isOpen = true;
    if (timeoutMs !== undefined) void this.after(name, timeoutMs / TICK_MS, () => isOpen).then(resolve);
    if (ticks !== undefined)
      void this.after(`${name} signal`, ticks).then(() => {
        plain.signals.push({ tick: plain.now, run: this.key, name });
        plain.facts.set(`send to ${this.key} ${name}`, String(isOpen));
        resolve(VALUES[plain.program.values[name]]());
      });
    const value = await promise;
    isOpen = false;
    return value;
  }

  private async runChildren(name: string, inputs) {
    const children = inputs.map((input) => new PlainRun(this.plain, input));
    const errors = [];
    this.children.push(...children);
    const failed = (error) => {
      errors.push(error);
      this.plain.noteFailure(name, error);
    };
    const outputs = await Promise.all(children.map((child) => child.call(CHILD_OUTPUT).catch(failed)));
    if (!errors.some(isOutage)) this.plain.retriable.delete(name);
    if (errors.length > 0) throw new StepFailed(name, errors[0]);
    return outputs;
  }

  private steps() {
    return {
      run: (name, fn, { attempts = ATTEMPTS }) => this.settle(this.runStep(name, fn, attempts)),
      sleep: (name, ms) => this.wait(this.after(name, ms / TICK_MS)),
      waitFor: (name, { timeoutMs }) =>
        this.wait(name === 'message' ? Promise.resolve(this.plain.messages.shift()) : this.waitFor(name, timeoutMs)),
      restart: (restartsWith) => ({ restartsWith }),
      call: (name, _task, input) => this.wait(this.runChildren(name, [input]).then(([output]) => output)),
      map: (name, _task, inputs) => this.wait(this.runChildren(name, inputs)),
      progress: async ({ name }) => {
        const names = this.plain.progress.getOrInsert(this.key, []);
        if (names.at(-1) !== name) names.push(name);
      },
    };
  }

  private world() {
    const { plain } = this;
    return {
      round: plain.round,
      childTask: undefined,
      saw: (key, what) => plain.facts.set(`view of ${key}`, what),
      begin: async (key) => {
        if (key === plain.outage) throw outageError();
        plain.starts.getOrInsert(key, plain.now);
      },
      work: (key, ticks) => {
        const name = key.split(' ')[2];
        plain.markBusy('', ticks);
        return plain.after(ticks, name, () => this.state !== 'ended');
      },
      effect: async (key, what, { attempt }) => {
        plain.facts.set(`effect of ${key} attempt ${attempt}`, `${what} at ${plain.now}`);
      },
      other: async (name) => {
        const hadWait = this.openWaits > 0;
        await plain.after(0, name, () => true);
        if (hadWait || this.openWaits > 0) plain.unsafeAwait ??= name;
      },
      hasHiccup: () => false,
      send: async (name, value) => this.signal(name).resolve(value),
      post: async (text) => {
        if (!plain.posted.has(text)) plain.messages.push(text);
        plain.posted.add(text);
      },
    };
  }
}

export class PlainExecution {
  readonly program: Program;
  /** The key of a step that fails, whatever the program says. */
  readonly outage: string | undefined;
  /** What a task must reproduce. */
  readonly facts = new Map<string, string>();
  readonly progress = new Map<string, string[]>();
  /** The signals that arrive from outside. */
  readonly signals: { tick: number; run: string; name: string }[] = [];
  /** By key, the tick at which each `run` step was first called. */
  readonly starts = new Map<string, number>();
  /** The runs whose end has waited for running steps. */
  readonly drained = new Set<string>();
  /** By tick, the steps that were in a backoff. An empty name stands for any step that was running. */
  readonly busy = new Map<number, string[]>();
  /** The ticks at which a step has failed, and those at which anything has happened. */
  readonly failedTicks: number[] = [];
  readonly activeTicks = new Set([0]);
  /** Failures that a `retry()` would repeat: the open maps with a failed child, and the runs with no step since one. */
  readonly retriable = new Set<string>();
  /** A duration that has ended together with another. */
  tie: string | undefined;
  /** An other await that has overlapped with a wait. */
  unsafeAwait: string | undefined;
  now = 0;
  /** The last tick at which anything was due, even if it was aborted. */
  lastTick = 0;
  round = 0;
  rootInput;
  /** The unread messages, and the ids of all. */
  messages: string[] = [];
  readonly posted = new Set<string>();
  private timers = [];

  constructor(program: Program, outage?: string) {
    this.program = program;
    this.outage = outage;
    this.rootInput = firstInputOf(program);
  }

  after(ticks: number, key: string, isWanted: () => boolean): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.timers.push({ tick: this.now + ticks, ticks, key, isWanted, resolve });
    this.lastTick = Math.max(this.lastTick, this.now + ticks);
    return promise;
  }

  noteFailure(mapOrRun: string, error): void {
    this.failedTicks.push(this.now);
    if (!isOutage(error)) this.retriable.add(mapOrRun);
  }

  markBusy(name: string, ticks: number): void {
    for (let tick = this.now; tick < this.now + ticks; tick++) this.busy.getOrInsert(tick, []).push(name);
  }

  async run(): Promise<this> {
    const call = () => new PlainRun(this, this.rootInput).call();
    const restart = () => {
      this.round++;
      this.messages = [];
      this.posted.clear();
      return call();
    };
    call()
      .catch(() => this.program.restarts && this.outage === undefined && restart())
      .catch(() => undefined);
    for (;;) {
      await nextTurn();
      this.timers = this.timers.filter(({ isWanted }) => isWanted()).sort((one, other) => one.tick - other.tick);
      const timer = this.timers.shift();
      if (timer === undefined) break;
      if (timer.ticks > 0 && this.timers[0]?.tick === timer.tick) this.tie ??= this.timers[0].key;
      this.now = timer.tick;
      this.activeTicks.add(this.now);
      timer.resolve();
    }
    for (const [run, names] of this.progress) this.facts.set(`progress of ${run}`, names.join());
    return this;
  }
}

/** Changes the program until it has no tie and no unsafe await. Returns undefined if it then takes too long. */
export async function runPlainly(program: Program, ticksMax: number): Promise<PlainExecution | undefined> {
  for (;;) {
    const plain = await new PlainExecution(program).run();
    if (plain.now > ticksMax) return undefined;
    if (plain.tie !== undefined) program.ticks[plain.tie]++;
    else if (plain.unsafeAwait !== undefined) program.omitted.push(plain.unsafeAwait);
    else return plain;
  }
}

/**
 * Returns the steps at which an outage and a `retry()` must leave no trace. Their failure ends the root at the same
 * tick, passes no `catch`, and interrupts no running step and no backoff. Nothing else is retried with them.
 */
export async function findHarmlessOutages({ program, starts, busy }: PlainExecution): Promise<string[]> {
  const found = [];
  for (const [key, tick] of starts) {
    const [round, , name] = key.split(' ');
    if (round !== '0' || busy.get(tick)?.some((other) => other !== name)) continue;
    const { facts, retriable } = await new PlainExecution(program, key).run();
    const end = facts.get('end of 0 root') ?? facts.get('end of 0 prelude');
    const isCaught = facts.entries().some(([fact, what]) => fact.startsWith('view') && what.includes('OUTAGE'));
    if (end.includes('OUTAGE') && end.endsWith(` at ${tick}`) && !isCaught && retriable.size === 0) found.push(key);
  }
  return found;
}

/** Returns the ticks at which `cancel()` and `retry()` must leave no trace: all runs wait, and no step has failed. */
export function findHarmlessCancellations({ now, activeTicks, failedTicks, busy }: PlainExecution): number[] {
  const ticks = Array.from({ length: Math.min(now, ...failedTicks) }, (_, tick) => tick);
  return ticks.filter((tick) => !activeTicks.has(tick) && !busy.has(tick));
}
