/**
 * Performs the actions of a `RunMachine` until the run leaves this worker. One loop does all of the run's writes, so
 * they never overlap.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, hasCode } from '../../base/index.ts';
import {
  type Action,
  type Leftovers,
  MESSAGE_TYPES,
  type NewRunEvent,
  type RunFilter,
  RunMachine,
  type RunRecord,
  type Store,
  type Wait,
} from '../../tasks/index.ts';
import type { WorkerControl } from '../consumers/worker.ts';
import { traceTask } from '../tracing/task-span.ts';
import { Alarm } from './alarm.ts';
import { checkChildren, nextStarts, reopenChildren } from './children.ts';
import { type Claim, Fenced } from './claim.ts';
import { debounceFilters, findRival } from './debounce.ts';
import type { TaskDefinition } from './definition.ts';
import { Permanent } from './errors.ts';
import { cancelEvents, end, restart, wait } from './handover.ts';
import { storedFormOf } from './record-writer.ts';
import { failureOf } from './recorded-errors.ts';
import { Replay } from './replay.ts';
import type { Steps } from './steps.ts';
import { acceptInput } from './values.ts';
import { watchEvent } from './watch.ts';

export interface ExecutionContext {
  readonly definition: TaskDefinition;
  readonly handler: (input: unknown, step: Steps) => unknown;
  createQueue(task: TaskDefinition): Promise<void>;
}

/** What has gone wrong in an execution, if it is stored. */
type Trouble = { readonly error: unknown; readonly isOfStep?: true } | undefined;

const CONFLICT_PAUSE_MS = { first: 5, max: 500 };
/** Refusals of a child's start that another attempt would meet again. */
const FINAL_REFUSALS = new Set(['INVALID_ARGUMENT', 'MESSAGE_TOO_LARGE', 'SCHEMA_VIOLATION']);

export class Execution {
  private readonly context: ExecutionContext;
  private readonly control: WorkerControl;
  private readonly claim: Claim;
  private readonly machine: RunMachine;
  private readonly replay: Replay;
  private readonly alarm: Alarm;
  private readonly input: unknown;
  private readonly maxRunMs: number;
  /** What must happen before the machine is asked again: a read of the messages, or the handler's pending callbacks. */
  private readonly due = new Set<'read' | 'callbacks'>();
  /** The record with which the run has left, or the last stored one if the job was released. */
  private last: RunRecord | undefined;
  private conflicts = 0;

  constructor(context: ExecutionContext, control: WorkerControl, claim: Claim, lastError: string) {
    const { view, delivery } = claim;
    const { event, attempt } = delivery;
    const [input, verdict] = acceptInput(view.record, context.definition.input);
    this.context = context;
    this.control = control;
    this.claim = claim;
    this.input = input;
    this.maxRunMs = control.maxRunMs();
    this.alarm = new Alarm(control.clock);
    this.machine = new RunMachine(view, {
      job: { id: event.id, attempt, lastError, isInRun: event.namespace === claim.namespace },
      policy: context.definition.policy,
      maxRunMs: this.maxRunMs,
      input: verdict,
      checkSignal: (signal) => context.definition.checkSignal(signal),
      random: Math.random,
    });
    const onInput = (isBusy: boolean): void => {
      if (isBusy) this.due.add('callbacks');
      this.alarm.ring();
    };
    this.replay = new Replay({
      definition: context.definition,
      machine: this.machine,
      view,
      delivery,
      nowMs: () => control.clock.nowMs(),
      onInput,
    });
  }

  /** Call if the run may have a new message, or if the worker is stopping. */
  poke(hasMessage: boolean): void {
    if (hasMessage) this.due.add('read');
    this.alarm.ring();
  }

  /** Rejects with `Fenced` if this worker has lost the run. */
  async run(): Promise<Trouble> {
    const { failures } = this.claim.view.record;
    try {
      await this.drive(failures);
      return this.troubleSince(failures);
    } finally {
      this.alarm.cancel();
      this.replay.close();
    }
  }

  private async drive(failures: number | undefined): Promise<void> {
    const { context, machine, replay } = this;
    while (this.last === undefined) {
      if (this.due.delete('read')) await this.claim.refresh();
      if (this.due.has('callbacks')) await nextTurn();
      this.due.delete('callbacks');
      if (this.control.stopping.aborted) machine.stop();
      this.alarm.reset();
      const action = machine.next(this.control.clock.nowMs());
      if (action.kind !== 'call-handler') {
        await this.perform(action).catch((error: unknown) => {
          if (!hasCode(error, 'MESSAGE_TOO_LARGE') || !machine.refusedAsTooLarge(error.message)) throw error;
        });
        continue;
      }
      const { task, id, record } = this.claim.view;
      const call = (): Promise<void> => {
        replay.start((step) => context.handler(this.input, step), action.attempt);
        return this.drive(failures);
      };
      await traceTask({ task, id, traceparent: record.traceparent, restarts: record.restarts }, call, () => {
        const trouble = this.troubleSince(failures);
        return trouble?.isOfStep ? undefined : trouble;
      });
    }
  }

  private troubleSince(failuresBefore: number | undefined): Trouble {
    const { failures, errors, outcome, refusedMs } = this.last ?? {};
    const { thrown, stepThrown } = this.replay;
    const error =
      outcome?.state === 'failed'
        ? outcome.error
        : failures === failuresBefore || failures === undefined
          ? undefined
          : errors?.at(-1);
    if (error !== undefined) return thrown ?? { error: Object.assign(new Permanent(), error) };
    if (refusedMs !== undefined && outcome === undefined) return { error: new Error(errors?.at(-1)?.message) };
    return stepThrown && { ...stepThrown, isOfStep: true };
  }

  private async perform(action: Exclude<Action, { kind: 'call-handler' }>): Promise<unknown> {
    const { claim, machine, replay } = this;
    switch (action.kind) {
      case 'store':
        return await this.store(action, action.yieldsToMessages ? [claim.filter(MESSAGE_TYPES)] : []);
      case 'cancel-leftovers':
        return await this.cancelLeftovers(action.leftovers);
      case 'admit':
        return await this.admit(action.store);
      case 'call':
        claim.delivery.signal.throwIfAborted();
        for (const { name, attempt } of action.steps) replay.call(name, attempt);
        return undefined;
      case 'time-out':
        return replay.timeOut(action.name, this.maxRunMs);
      case 'resolve':
        this.due.add('callbacks');
        return replay.resolve(action.step);
      case 'start-children':
        return await this.startChildren(action).catch((error: unknown) => this.childrenRefused(action.name, error));
      case 'reopen-children':
        return await reopenChildren(claim, action.children).then(
          () => machine.childrenReopened(action.name),
          (error: unknown) => this.faultIfDenied(error),
        );
      case 'check-children':
        return machine.childrenChecked(
          action.name,
          await checkChildren(claim, action.name, action.children, action.indexes),
        );
      case 'idle':
        return this.due.size > 0 ? undefined : await this.alarm.until(action.untilMs);
      case 'wait':
        return await this.wait(action);
      case 'release':
        await claim.delivery.postpone({ afterMs: 1 });
        this.last = claim.view.record;
        return undefined;
      case 'end':
      case 'restart':
        replay.close();
        if (await (action.kind === 'end' ? end : restart)(claim, action.record)) this.last = action.record;
        return undefined;
    }
  }

  private async store(store: Store, unless: readonly RunFilter[], others: readonly NewRunEvent[] = []): Promise<void> {
    const { write, progressCount } = store;
    const record = write.type === 'began' ? write.data.record : undefined;
    const form = record && (await storedFormOf(this.claim, record, 'began'));
    const receipt = record && !form ? undefined : await this.claim.save(write, form, unless, others);
    if (receipt === undefined) return;
    this.machine.stored(store, receipt.id, receipt.timestampMs ?? Date.now(), this.control.clock.nowMs());
    if (progressCount > 0) this.due.add('callbacks');
    for (const resolve of this.replay.awaitingProgress.splice(0, progressCount)) resolve();
  }

  private async cancelLeftovers({ timerId, children = [] }: Leftovers): Promise<void> {
    if (timerId !== undefined) await this.claim.cancelTimer(timerId);
    if (children.length === 0 || (await this.claim.append(cancelEvents(children)))) this.machine.leftoversCancelled();
  }

  private async admit(store: Store): Promise<void> {
    const { claim } = this;
    // The condition covers the time since this read, so the search must follow it.
    await claim.catchUp();
    const rival = await findRival(claim.store, claim.view);
    if (rival === undefined) await this.store(store, debounceFilters(claim.view));
    else this.machine.debounced(rival);
  }

  /** Each batch also stores how far the step has come, so no child is started twice. */
  private async startChildren({ name, children }: Extract<Action, { kind: 'start-children' }>): Promise<void> {
    const { claim } = this;
    const work = this.replay.childrenOf(name);
    if (work === undefined) return;
    const [starts, started] = nextStarts(claim.view, children, work);
    await this.context.createQueue(work.task);
    const watch = watchEvent(claim, { ids: [], ignoresFailures: true });
    await this.store(this.machine.startChildren(name, started), [], [watch, ...starts]);
  }

  private childrenRefused(name: string, error: unknown): void {
    // An error of another type comes from the definition's `tenant` function.
    const isFinal = error instanceof FlotillaError ? FINAL_REFUSALS.has(error.code) : !(error instanceof Fenced);
    if (isFinal) this.machine.childrenRefused(name, failureOf(error).error);
    else this.faultIfDenied(error);
  }

  /** The worker's key is at fault, which is no reason for the handler to compensate. */
  private faultIfDenied(error: unknown): void {
    if (!hasCode(error, 'PERMISSION_DENIED')) throw error;
    this.machine.fault(failureOf(error).error);
  }

  private async wait(action: Wait): Promise<void> {
    const { claim } = this;
    const [longestMs, hasMessage] = await Promise.all([claim.longestTimerMs(), claim.catchUp()]);
    await nextTurn();
    if (hasMessage || this.alarm.hasRung) return;
    if (await wait(claim, action, longestMs)) this.last = action.record;
    // Children that end in quick succession can beat every attempt, and each attempt sends the whole record.
    else if (action.watched !== undefined)
      await sleep(Math.min(CONFLICT_PAUSE_MS.first * 2 ** this.conflicts++, CONFLICT_PAUSE_MS.max));
  }
}
