/**
 * Decides everything that happens to a run while one job has it. The machine does no I/O and reads no clock. A driver
 * reports what the handler has asked for and what has happened, and then performs the action that `next()` returns.
 *
 * Its `view` has only what is stored. A signal, a child's report or a write of this worker enters it through fold.ts.
 * Everything else is held here until a write takes it along, and the handler gets an outcome only after that write.
 *
 * Take a handler that awaits `run('charge')` and then `waitFor('approval')`, and a signal that arrives during the
 * charge:
 *
 *     The driver reports       next() returns
 *                              call-handler
 *     request('charge')        store a `began`, which claims the run
 *     stored()                 call 'charge'
 *                              idle
 *     (the signal is stored)   idle: a signal interrupts nothing, whether or not the driver folds it now
 *     returned('charge')       store the result
 *     stored()                 resolve 'charge'
 *     request('approval')      if the view has the signal: store that the step has taken it, and then resolve it
 *                              otherwise: wait
 *
 * That `wait` fails, because the run has a message that the view lacks. The driver then folds the signal and asks
 * again, so the outcome is the same. These events, if the view lacks them, make a write fail:
 *
 *     any write                            a cancellation, or another worker's claim
 *     a `wait`, a timeout, a sleep's end   also a signal or a child's report, so that the order of the log decides
 *     a success, a restart                 also a signal
 *
 * A step's result does not yield to a signal. In a race of the two, the signal wins if the driver folds it before the
 * result is stored. It normally does so at once. A signal that no step takes stays in the record as unread.
 */
import { backoffOf, type Failure, isLastAttempt, withFailure } from './attempts.ts';
import { type CalledStep, CalledSteps } from './called-steps.ts';
import { childId, needsWorker, openChildren, openIndexes } from './children.ts';
import { hasRoom, type RunView, stepNamed } from './fold.ts';
import { findMismatch, findWrongCall, HandlerPath } from './handler-path.ts';
import { TAGS, TASK_LIMITS, tagValue } from './layout.ts';
import type { Action, CallResult, HandlerResult, MachineTerms, StepRequest, Store, Wait } from './machine-terms.ts';
import {
  jsonBytes,
  limitError,
  type RunError,
  type RunRecord,
  runTooLarge,
  type StartInput,
  type StepRecord,
  valueTooLarge,
} from './record.ts';
import { restartedRecord, restartForSignal, signalsToKeep } from './restarts.ts';
import { type Choice, keyOfSignal, nextSignal } from './signals.ts';
import { firstRecordOf, recordAfter } from './step-records.ts';
import { type Sized, UnsavedChanges } from './unsaved-changes.ts';

type Phase =
  /** The handler has not been called, and perhaps will not be. */
  | { readonly kind: 'opening' }
  | { readonly kind: 'replaying' }
  /** The handler has failed. Its running steps may be recorded first. */
  | { readonly kind: 'failing'; readonly failure: Failure }
  /** The handler is not called again before this time. */
  | { readonly kind: 'pausing'; readonly untilMs: number }
  | { readonly kind: 'restarting'; readonly start: StartInput }
  | { readonly kind: 'ending'; readonly outcome: NonNullable<RunRecord['outcome']> };

/** A step whose outcome is not stored yet, with the cluster's time of that outcome. */
type Ended = readonly [CalledStep, atMs: number];

/** A handler that runs for this long gets a `began`, and its open steps are stored, so that `info()` shows them. */
const VISIBLE_AFTER_MS = 1000;
/**
 * How long a replay waits for the call of a recorded step. Within these bounds, it depends on how long that once took.
 */
const MISSING_STEP_MS = { min: 1000, max: 5000 };
/** A parent checks on its children after this long, and then whenever the time that it has waited has doubled. */
const CHILD_CHECK_MS = 60_000;
/** A run that is blocked by another run or by this release pauses for a tenth of its wait so far, and at least this. */
const BLOCKED_PAUSE_MS = 1000;
/** How long an input or a signal that only its sender's release accepts waits for a worker of that release. */
const DEPLOYMENT_MS = 60 * 60 * 1000;

const UNSTORED_PROGRESS = 'progress: it is reported faster than it can be stored; await the calls';

export class RunMachine {
  private readonly view: RunView;
  private readonly terms: MachineTerms;
  private readonly steps: CalledSteps;
  private readonly path: HandlerPath;
  private readonly unsaved: UnsavedChanges;
  private phase: Phase = { kind: 'opening' };
  /** The worker's monotonic clock, as of the last `next()`. */
  private nowMs = 0;
  /** The cluster's clock less the worker's. It is known once the run is claimed. */
  private clockOffsetMs: number | undefined;
  private calledMs = 0;
  /** When the handler last had a reason to continue. */
  private activeMs = 0;
  private visibleMs = Number.POSITIVE_INFINITY;
  private isStopping = false;
  /** The steps whose state the write in flight changes. */
  private storing: readonly CalledStep[] = [];
  /** No `idle` step can end before the view has more messages than these, or the cluster reaches this time. */
  private quiet: { readonly messages: number; readonly untilMs: number } | undefined;

  constructor(view: RunView, terms: MachineTerms) {
    this.view = view;
    this.terms = terms;
    this.steps = new CalledSteps(view.record.steps);
    this.path = new HandlerPath(view.record, this.steps.lastOrder);
    this.unsaved = new UnsavedChanges(view, this.path);
    if (terms.input.kind === 'accepted') this.unsaved.change(terms.input.changes);
    const crashes = view.fruitlessAttempts.values().filter((attempt) => attempt < terms.job.attempt);
    if (view.cancel !== undefined) this.phase = { kind: 'ending', outcome: { state: 'cancelled' } };
    else if (crashes.toArray().length >= TASK_LIMITS.crashes) this.fault(crashError(terms.job.lastError));
  }

  /** Whether the handler may still ask for steps. */
  get isReplaying(): boolean {
    return this.phase.kind === 'replaying';
  }

  // What the handler asks for

  request(name: string, request: StepRequest, nowMs: number): void {
    this.activeMs = nowMs;
    const recorded = stepNamed(this.view, name);
    const problem = findWrongCall(name, request, this.steps) ?? (recorded && findMismatch(request, recorded));
    if (problem !== undefined) {
      this.fault(mistake(`step ${JSON.stringify(name)}: ${problem}`));
      return;
    }
    const step = this.steps.add(name, request);
    this.path.called(step);
    if (recorded?.order !== undefined) this.steps.end(step, recorded.order);
  }

  awaited(name: string): void {
    const step = this.steps.get(name);
    if (step !== undefined) step.isAwaited = true;
  }

  /** Returns false if the value will not be stored. A replay would otherwise take the progress back. */
  progress(value: unknown, isInStep: boolean): boolean {
    if (!isInStep && (!this.isReplaying || this.path.repeatsProgress(this.steps))) return false;
    const bytes = jsonBytes(value);
    if (bytes > TASK_LIMITS.valueBytes) this.fault(valueTooLarge('the progress'));
    else if (!this.unsaved.hasRoomForProgress) this.fault(mistake(UNSTORED_PROGRESS));
    else {
      this.unsaved.addProgress(value, bytes);
      return true;
    }
    return false;
  }

  // What has happened

  /** A step's function has ended. If it has done its work and the result cannot be stored, the whole run fails. */
  returned(name: string, result: CallResult, nowMs: number): void {
    const step = this.steps.get(name);
    if (step?.state !== 'running') return;
    this.activeMs = nowMs;
    const isTooLarge = result.kind === 'value' && jsonBytes(result.value) > TASK_LIMITS.valueBytes;
    if (result.kind === 'fault' || isTooLarge) {
      this.fault(result.kind === 'fault' ? result.error : valueTooLarge(`the result of step "${name}"`));
      this.steps.move(step, 'resolved');
      return;
    }
    Object.assign(step, { result, sinceMs: nowMs });
    this.steps.move(step, 'returned');
  }

  /** The handler has ended. */
  finished(result: HandlerResult, nowMs: number): void {
    if (!this.isReplaying) return;
    if (result.kind !== 'value' && result.kind !== 'restart') {
      if (result.kind !== 'failed-step' && result.kind !== 'fault') this.path.threw();
      this.phase = { kind: 'failing', failure: result };
      return;
    }
    const problem = this.path.takeSkippedWork() ?? this.path.findAbandonedWork(this.steps);
    if (problem !== undefined) this.fault(mistake(problem));
    else if (result.kind === 'restart') this.phase = { kind: 'restarting', start: result.start };
    else if (jsonBytes(result.value) > TASK_LIMITS.valueBytes) this.fault(valueTooLarge('the output'));
    else {
      const { value: output, ...annotations } = result.value;
      const ranMs = this.hasClaim ? undefined : Math.round(nowMs - this.calledMs);
      this.phase = { kind: 'ending', outcome: { state: 'succeeded', output, ...annotations, ranMs } };
    }
  }

  /** Fails the run without another attempt. The handler is not told, because its `catch` might undo finished work. */
  fault(error: RunError): void {
    if (this.phase.kind === 'opening' || this.isReplaying)
      this.phase = { kind: 'failing', failure: { kind: 'fault', error } };
  }

  /** The worker is stopping, so it calls no further step. */
  stop(): void {
    this.isStopping = true;
  }

  /** The last `Store` has succeeded, with this event id and this time of the cluster. */
  stored(store: Store, id: string, atMs: number, nowMs: number): void {
    // A receipt can arrive late, but never early.
    this.clockOffsetMs = Math.max(this.clockOffsetMs ?? Number.NEGATIVE_INFINITY, atMs - nowMs);
    this.unsaved.stored(store, id, atMs);
    for (const step of this.storing) this.place(step);
    this.storing = [];
  }

  /** The node has refused a write as too large. Returns false if not even a bare `end` fits. */
  refusedAsTooLarge(why: string): boolean {
    const error = limitError(`the run's record does not fit into an event: ${why}`);
    const ending = this.phase.kind === 'ending' ? this.phase.outcome : undefined;
    const state = ending?.state === 'cancelled' ? 'cancelled' : 'failed';
    const outcome = { state, error: ending?.error ?? error, ...(ending && { isTruncated: true as const }) } as const;
    this.phase = { kind: 'ending', outcome };
    return ending?.isTruncated !== true;
  }

  leftoversCancelled(): void {
    this.unsaved.change({ leftovers: undefined });
  }

  /** A debounced run is `superseded` by a later one, and `blocked` while an earlier one is open. */
  debounced(verdict: 'superseded' | 'blocked'): void {
    const error = { name: 'Debounced', message: 'a later run has the same debounce key' };
    if (verdict === 'superseded') this.phase = { kind: 'ending', outcome: { state: 'cancelled', error } };
    else this.pauseBlocked(this.view.record.createdMs);
  }

  /** Returns the write for the batch that starts the children before this index. */
  startChildren(name: string, started: number): Store {
    const { children, ...step } = this.recordOf(name);
    return this.store([sized({ ...step, children: children && { ...children, started } })]);
  }

  /** An input is invalid. That fails only the step, unless some children are already at work. */
  childrenRefused(name: string, error: RunError): void {
    const step = this.steps.get(name);
    if (step === undefined || this.recordOf(name).children?.started !== 0) this.fault(error);
    else {
      Object.assign(step, { result: { kind: 'permanent', error }, sinceMs: this.nowMs });
      this.steps.move(step, 'returned');
    }
  }

  childrenReopened(name: string): void {
    const step = this.steps.get(name);
    if (step !== undefined) step.children = 'reopened';
  }

  /** If a sampled child has ended without a report, others may have too. */
  childrenChecked(name: string, hasFound: boolean): void {
    const step = this.steps.get(name);
    if (step === undefined) return;
    step.children = hasFound && step.children !== 'unsure' ? 'unsure' : 'checked';
    this.steps.move(step, 'delegating');
  }

  // What to do

  next(nowMs: number): Action {
    this.nowMs = nowMs;
    this.storing = [];
    if (this.view.defect !== undefined) this.fault(this.view.defect);
    for (;;) {
      const action = this.takeOver() ?? this.decide();
      if (action !== undefined) return action;
    }
  }

  /** Returns undefined after a change of the phase. */
  private decide(): Action | undefined {
    const { phase } = this;
    const isLeaving = phase.kind === 'pausing' || phase.kind === 'restarting' || phase.kind === 'ending';
    const isTruncated = phase.kind === 'ending' && phase.outcome.isTruncated;
    if (isLeaving && !isTruncated && this.unsaved.needsOwnWrite) return this.claim() ?? this.store([]);
    switch (phase.kind) {
      case 'opening':
        return this.open();
      case 'replaying':
        return this.replay();
      case 'failing':
        return this.fail(phase.failure);
      case 'pausing':
        return this.waitUntil(phase.untilMs, { notBeforeMs: phase.untilMs, waitingFor: undefined }, []);
      case 'restarting': {
        const record = this.unsaved.wholeRecord({});
        return { kind: 'restart', record: restartedRecord(record, phase.start, signalsToKeep(record)) };
      }
      case 'ending': {
        const record = this.unsaved.endRecord(phase.outcome);
        const restarted = phase.outcome.state === 'succeeded' ? restartForSignal(record) : undefined;
        return restarted === undefined ? { kind: 'end', record } : { kind: 'restart', record: restarted };
      }
    }
  }

  private get hasClaim(): boolean {
    return this.clockOffsetMs !== undefined;
  }

  /** The cluster's time. It needs a claim. */
  private get clusterMs(): number {
    return Math.round(this.nowMs + (this.clockOffsetMs ?? 0));
  }

  private claim(): Store | undefined {
    return this.hasClaim ? undefined : this.unsaved.claim(this.terms.job);
  }

  /**
   * A timer that this job replaces has an old record. If it became due after retention had deleted the run's end, it
   * would revive the run. So the claim stores the record and names the timer, which is cancelled before anything else.
   */
  private takeOver(): Action | undefined {
    if (this.phase.kind === 'ending' && this.phase.outcome.isTruncated) return undefined;
    const { leftovers } = this.unsaved;
    // Any job may end a cancelled run. If each claimed it first, two of them could keep fencing each other.
    const needsClaim = this.view.phase === 'waiting' || (leftovers !== undefined && this.phase.kind !== 'ending');
    return (needsClaim ? this.claim() : undefined) ?? (leftovers && { kind: 'cancel-leftovers', leftovers });
  }

  private open(): Action | undefined {
    const { job, input } = this.terms;
    const { notBeforeMs, tags, isValidated, failures = 0 } = this.view.record;
    const key = tagValue(tags, TAGS.debounce);
    const admitted = key === undefined || tags.includes(TAGS.admitted + key) ? undefined : TAGS.admitted + key;
    // A run without steps needs no claim, because the condition of its end serves as one. Only claims count crashes.
    const isPlain = this.view.phase === 'queued' && job.attempt === 1 && input.kind === 'accepted';
    if (!this.hasClaim && !(isPlain && notBeforeMs === undefined && admitted === undefined)) return this.claim();
    if (notBeforeMs !== undefined && notBeforeMs > this.clusterMs)
      this.phase = { kind: 'pausing', untilMs: notBeforeMs };
    else if (input.kind === 'refused') this.refuseInput(input.error, isValidated === true);
    else if (admitted !== undefined) return { kind: 'admit', store: this.unsaved.admission([...tags, admitted]) };
    else {
      this.unsaved.change({ notBeforeMs: undefined, refusedMs: undefined, isAccepted: true });
      this.phase = { kind: 'replaying' };
      this.calledMs = this.nowMs;
      this.activeMs = this.nowMs;
      this.visibleMs = this.nowMs + VISIBLE_AFTER_MS;
      return { kind: 'call-handler', attempt: failures + 1 };
    }
    return undefined;
  }

  /** If the starter's schema has accepted the input, the two have different releases, and another worker may fit. */
  private refuseInput(error: RunError, isValidated: boolean): void {
    const { refusedMs = this.clusterMs } = this.view.record;
    if (isValidated && this.clusterMs - refusedMs < DEPLOYMENT_MS) {
      const message = `${error.message}; the run waits up to an hour for a worker whose schema accepts it`;
      this.unsaved.change({ refusedMs, errors: [{ name: 'InputRefused', message, atMs: this.clusterMs }] });
      this.pauseBlocked(refusedMs);
    } else this.fault(error);
  }

  private pauseBlocked(sinceMs: number): void {
    this.phase = { kind: 'pausing', untilMs: this.retryTime(sinceMs) };
  }

  private retryTime(blockedSinceMs: number): number {
    return this.clusterMs + Math.max(BLOCKED_PAUSE_MS, Math.round((this.clusterMs - blockedSinceMs) / 10));
  }

  /**
   * In this order: give the handler what is recorded, because it may then need no further step; claim the run; store
   * outcomes; call functions; look after children; and then stay, or hand the run to a timer. Any of these can find a
   * fault, which ends the phase. See called-steps.ts for the states of a step.
   */
  private replay(): Action | undefined {
    const { steps } = this;
    const resolved = steps.resolveNext();
    if (resolved !== undefined) return this.resolve(resolved);
    if (steps.missing !== undefined) return this.awaitMissing(steps.missing);
    const isVisible = this.nowMs >= this.visibleMs;
    if (!this.hasClaim && (steps.in('new').size > 0 || this.unsaved.needsOwnWrite || isVisible)) return this.claim();
    this.startNewSteps();
    if (!this.isReplaying) return undefined;
    const action = this.timeOutStep() ?? this.storeOutcomes(this.advanceIdleSteps()) ?? this.call() ?? this.delegate();
    if (action !== undefined || !this.isReplaying) return action;
    // A step that has only started is not worth a write, unless the run is slow or leaves this worker.
    const isReleased = this.isStopping && steps.in('ready').size > 0 && steps.in('running').size === 0;
    if (this.unsaved.needsOwnWrite || ((isVisible || isReleased) && this.unsaved.hasSteps)) return this.store([]);
    if (isVisible) this.visibleMs = Number.POSITIVE_INFINITY;
    if (isReleased) return { kind: 'release' };
    if (steps.in('running').size > 0) return this.idle();
    if ([...steps.in('idle'), ...steps.in('new')].some(({ isAwaited }) => isAwaited)) return this.suspend();
    // The handler awaits something other than a step.
    return this.nowMs >= this.activeMs + this.terms.maxRunMs ? { kind: 'time-out', name: undefined } : this.idle();
  }

  /**
   * One branch of the handler may await something other than a step before it calls a recorded one. If the others went
   * on meanwhile, a race could change its winner. A step that a deployment has removed looks the same, but never comes.
   */
  private awaitMissing({ startedMs }: StepRecord): Action | undefined {
    const { name } = this.steps.first('ended') ?? this.steps.first('new') ?? {};
    const tookMs = Math.max(0, startedMs - (stepNamed(this.view, name ?? '')?.startedMs ?? startedMs));
    const untilMs = this.activeMs + Math.min(MISSING_STEP_MS.min + 2 * tookMs, MISSING_STEP_MS.max);
    if (this.nowMs < untilMs) return { kind: 'idle', untilMs };
    this.steps.forgetUncalled();
    return undefined;
  }

  private resolve({ name }: CalledStep): Action {
    const step = this.recordOf(name);
    this.path.resolved(step);
    this.activeMs = this.nowMs;
    return { kind: 'resolve', step };
  }

  private recordOf(name: string): StepRecord {
    return this.unsaved.stepNamed(name);
  }

  private startNewSteps(): void {
    for (const step of this.steps.in('new')) {
      const recorded = stepNamed(this.view, step.name);
      if (recorded === undefined && this.path.threwAfter !== undefined) continue;
      const record = firstRecordOf(step, recorded, this.clusterMs);
      if (record !== recorded) {
        const bytes = jsonBytes(record);
        if (bytes > TASK_LIMITS.valueBytes) this.fault(valueTooLarge(`the number of children of step "${step.name}"`));
        if (!hasRoom(this.view, bytes)) this.fault(runTooLarge(`step "${step.name}"`));
        if (!this.isReplaying) return;
        this.unsaved.keepStep(record, bytes);
        this.visibleMs = Math.min(this.visibleMs, this.nowMs + VISIBLE_AFTER_MS);
      }
      this.place(step);
    }
  }

  /** Gives a step the state that its record calls for. */
  private place(step: CalledStep): void {
    const { kind, order, wakeMs, children } = this.recordOf(step.name);
    if (order !== undefined) this.steps.end(step, order);
    else if (children !== undefined && needsWorker(children)) this.steps.move(step, 'delegating');
    else if (kind === 'run' && wakeMs === undefined) this.steps.move(step, 'ready');
    else this.rest(step);
  }

  private rest(step: CalledStep): void {
    this.steps.move(step, 'idle');
    this.quiet = undefined;
  }

  private timeOutStep(): Action | undefined {
    const oldest = this.steps.first('running');
    const isLate = oldest !== undefined && this.nowMs >= oldest.sinceMs + this.terms.maxRunMs;
    return isLate ? { kind: 'time-out', name: oldest.name } : undefined;
  }

  /**
   * Returns the `idle` steps that have ended, with the time of that. A step whose backoff has ended becomes `ready`.
   */
  private advanceIdleSteps(): Ended[] {
    const { view, clusterMs, quiet } = this;
    if (quiet?.messages === view.messages && clusterMs < quiet.untilMs) return [];
    const ends: Ended[] = [];
    let untilMs = Number.POSITIVE_INFINITY;
    for (const step of this.steps.in('idle')) {
      const { kind, children, startedMs, wakeMs = Number.POSITIVE_INFINITY } = this.recordOf(step.name);
      const { signal, isDisputed } = kind === 'waitFor' ? this.chooseSignal(step) : {};
      if (signal !== undefined && isDisputed)
        untilMs = Math.min(untilMs, this.retryTime(Math.max(signal.atMs, startedMs)));
      else if (signal !== undefined) ends.push([step, signal.atMs]);
      else if (children !== undefined && openIndexes(children).length === 0)
        ends.push([step, children.reportedMs ?? clusterMs]);
      else if (wakeMs > clusterMs) untilMs = Math.min(untilMs, wakeMs);
      else if (kind === 'run') this.steps.move(step, 'ready');
      else ends.push([step, wakeMs]);
    }
    this.quiet = ends.length === 0 ? { messages: view.messages, untilMs } : undefined;
    return ends;
  }

  /** Notes which signal a wait takes, and which it refuses as invalid. */
  private chooseSignal(step: CalledStep): Partial<Choice> {
    const wait = this.recordOf(step.name);
    const choice = nextSignal(this.view.record, wait, this.terms.checkSignal, this.clusterMs - DEPLOYMENT_MS);
    if (choice.wait !== wait) this.unsaved.keepStep(...sized(choice.wait));
    step.signalKey = choice.signal && keyOfSignal(choice.signal);
    return choice;
  }

  /**
   * Stores as many outcomes as fit into an event. If no worker has run for a while, several steps have ended, and a
   * race must still go to the earliest.
   */
  private storeOutcomes(idleEnds: readonly Ended[]): Store | undefined {
    const { clusterMs, nowMs } = this;
    const returned = Array.from(this.steps.in('returned'), (step): Ended => [step, step.sinceMs + clusterMs - nowMs]);
    const steps = [...idleEnds, ...returned].sort(([, one], [, other]) => one - other).map(([step]) => step);
    if (steps.length === 0) return undefined;
    let order = this.steps.lastOrder;
    const moment = { ...this.terms, clusterMs, stepCount: this.unsaved.stepCount, nextOrder: () => ++order };
    const records: Sized<StepRecord>[] = [];
    let bytes = 0;
    for (const step of steps) {
      const record = sized(recordAfter(step, this.recordOf(step.name), moment));
      if (bytes > 0 && bytes + record[1] > TASK_LIMITS.valueBytes) break;
      records.push(record);
      bytes += record[1];
    }
    if (hasRoom(this.view, bytes)) return this.store(records, steps.slice(0, records.length));
    const error = runTooLarge(`the result of step "${steps[0]?.name}"`);
    this.phase = { kind: 'failing', failure: { kind: 'fault', error } };
    for (const step of steps) this.steps.move(step, 'resolved');
    return undefined;
  }

  private store(records: readonly Sized<StepRecord>[], changed: readonly CalledStep[] = []): Store {
    this.storing = changed;
    return this.unsaved.store(records, this.terms.job);
  }

  private call(): Action | undefined {
    const ready = [...this.steps.in('ready')];
    if (ready.length === 0 || this.isStopping || !this.isReplaying) return undefined;
    this.path.caughtUp();
    for (const step of ready) {
      step.sinceMs = this.nowMs;
      this.steps.move(step, 'running');
    }
    return {
      kind: 'call',
      steps: ready.map(({ name }) => ({ name, attempt: (this.recordOf(name).failures ?? 0) + 1 })),
    };
  }

  private delegate(): Action | undefined {
    if (!this.isReplaying || this.steps.in('delegating').size === 0) return undefined;
    for (const step of this.steps.in('delegating')) {
      const { name } = step;
      const { children, ...record } = this.recordOf(name);
      if (children === undefined) continue;
      if (children.reopen !== undefined && step.children !== 'reopened')
        return { kind: 'reopen-children', name, children };
      // Reports up to here may be old, so the children that have failed again since are found by a check.
      if (children.reopen !== undefined)
        return this.store([
          sized({ ...record, children: { ...children, reopen: undefined, reopenedThrough: this.view.seenThrough } }),
        ]);
      if (step.children === 'reopened') step.children = 'unsure';
      if (step.children === 'unsure') return { kind: 'check-children', name, children, indexes: openIndexes(children) };
      const unstarted = children.results.length - children.started;
      if (unstarted > 0 && this.hasRoomForChildren(unstarted)) return { kind: 'start-children', name, children };
      if (unstarted > 0) this.fault(limitError(`a run can have at most ${TASK_LIMITS.openChildren} open children`));
      this.rest(step);
    }
    return this.isReplaying ? this.storeOutcomes(this.advanceIdleSteps()) : undefined;
  }

  private hasRoomForChildren(count: number): boolean {
    const { record } = this.view;
    const started = record.steps.reduce((sum, { children }) => sum + (children?.started ?? 0), 0);
    const room = TASK_LIMITS.openChildren - count;
    return started <= room || openChildren(record).length <= room;
  }

  /** While anything runs, the run stays in this worker, so its timers are local. */
  private idle(): Action {
    const sinceMs = this.steps.first('running')?.sinceMs ?? this.activeMs;
    const wakeMs = (this.quiet?.untilMs ?? Number.POSITIVE_INFINITY) - (this.clockOffsetMs ?? 0);
    const timersMs = this.isReplaying ? Math.min(wakeMs, this.visibleMs) : Number.POSITIVE_INFINITY;
    return { kind: 'idle', untilMs: Math.min(sinceMs + this.terms.maxRunMs, timersMs) };
  }

  /**
   * The handler awaits only steps that need no worker. Its promises stay pending for ever, and a later job replays it.
   */
  private suspend(): Action | undefined {
    const skipped = this.steps.in('new').size > 0 ? this.path.takeSkippedWork() : undefined;
    if (skipped !== undefined) this.fault(mistake(skipped));
    if (!this.isReplaying) return undefined;
    const idle = [...this.steps.in('idle')];
    const watched: string[] = [];
    let untilMs = this.quiet?.untilMs ?? Number.POSITIVE_INFINITY;
    for (const { name, children: checked } of idle) {
      const { children, startedMs } = this.recordOf(name);
      if (children === undefined) continue;
      // On average, half of the other children end before a random one, so n children cause about log n replays.
      const open = openIndexes(children);
      const index = open[Math.floor(this.terms.random() * open.length)] ?? 0;
      const waitedMs = this.clusterMs - startedMs;
      // A child that is erased, or whose job an operator ends, sends no report.
      if (waitedMs >= CHILD_CHECK_MS && checked === undefined)
        return { kind: 'check-children', name, children, indexes: [index] };
      watched.push(childId(children, index));
      untilMs = Math.min(untilMs, this.clusterMs + Math.max(CHILD_CHECK_MS, waitedMs));
    }
    const waitingFor = idle.filter(({ isAwaited }) => isAwaited).map(({ name }) => name);
    return this.waitUntil(untilMs, { waitingFor, reports: this.path.reports || undefined }, watched);
  }

  private waitUntil(untilMs: number, changes: Partial<RunRecord>, watched: readonly string[]): Wait {
    const hasChildren = this.view.record.steps.some(({ children }) => children && openIndexes(children).length > 0);
    const record = this.unsaved.wholeRecord(changes);
    return { kind: 'wait', record, nowMs: this.clusterMs, untilMs, watched: hasChildren ? watched : undefined };
  }

  /**
   * If another attempt or a `retry()` is likely, the running steps are recorded first, because it would repeat them.
   * The handler's own verdict, which is `Permanent` or the error of its last attempt, aborts them instead.
   */
  private fail(failure: Failure): Action | undefined {
    if (!this.hasClaim) return this.claim();
    const { policy, random } = this.terms;
    const { record } = this.view;
    const isThrown = failure.kind === 'error' || failure.kind === 'failed-step';
    const isVerdict = failure.kind === 'permanent' || (isThrown && isLastAttempt(record, policy));
    const action = (isVerdict ? undefined : this.timeOutStep()) ?? this.storeOutcomes([]);
    // Outcomes that do not fit replace the failure.
    if (action !== undefined || (this.phase.kind === 'failing' && this.phase.failure !== failure)) return action;
    if (!isVerdict && this.steps.in('running').size > 0)
      return this.unsaved.needsOwnWrite ? this.store([]) : this.idle();
    const delayMs = backoffOf(record, failure, policy, random());
    this.unsaved.change(withFailure(record, failure, this.clusterMs));
    const outcome = { state: 'failed', error: failure.error, isFault: failure.kind === 'fault' || undefined } as const;
    if (delayMs === undefined) this.phase = { kind: 'ending', outcome };
    else this.phase = { kind: 'pausing', untilMs: this.clusterMs + delayMs };
    return undefined;
  }
}

function sized(step: StepRecord): Sized<StepRecord> {
  return [step, jsonBytes(step)];
}

/** An error in the handler's use of its steps. */
export function mistake(message: string): RunError {
  return { name: 'Permanent', message };
}

function crashError(lastError: string): RunError {
  const message = `its worker was interrupted ${TASK_LIMITS.crashes} times before it recorded a step, as by a crash`;
  return { name: 'Interrupted', message: lastError ? `${message}; last error: ${lastError}` : message };
}
