/** The changes of a run's record that a worker has decided on and not yet stored, and the writes that store them. */
import { present } from '../base/index.ts';
import { NO_CONTENT } from './base.ts';
import { needsMarker } from './extended-form.ts';
import { applyWrite, type OwnWrite, positionOf, type RunView, stepNamed } from './fold.ts';
import type { HandlerPath } from './handler-path.ts';
import { TASK_LIMITS } from './layout.ts';
import type { MachineTerms, Store } from './machine-terms.ts';
import { hasEnded, type Leftovers, type Progress, type RunRecord, type StepRecord } from './record.ts';

type Job = MachineTerms['job'];

/** A value with its size as JSON. */
export type Sized<Value> = readonly [value: Value, bytes: number];

export class UnsavedChanges {
  /** The size of the started steps and of the progress. */
  private bytes = 0;
  private readonly view: RunView;
  private readonly path: Pick<HandlerPath, 'threwAfter'>;
  /** The steps that have started. */
  private readonly steps = new Map<string, Sized<StepRecord>>();
  /** Oldest first. Only a `step` event stores these, because a follower reads no other. */
  private readonly progress: Sized<Progress>[] = [];
  /** Only a whole record stores these. After a crash, the next worker decides on them again. */
  private fields: Partial<RunRecord> = {};

  constructor(view: RunView, path: Pick<HandlerPath, 'threwAfter'>) {
    this.view = view;
    this.path = path;
  }

  get hasSteps(): boolean {
    return this.steps.size > 0;
  }

  /** Whether a whole record could not take everything along. */
  get needsOwnWrite(): boolean {
    return this.progress.length > 0 || this.bytes > TASK_LIMITS.valueBytes;
  }

  get hasRoomForProgress(): boolean {
    return this.bytes <= TASK_LIMITS.recordBytes && this.progress.length < TASK_LIMITS.unstoredProgress;
  }

  get stepCount(): number {
    const added = this.steps.keys().filter((name) => positionOf(this.view, name) === undefined);
    return this.view.record.steps.length + added.toArray().length;
  }

  get leftovers(): Leftovers | undefined {
    return ('leftovers' in this.fields ? this.fields : this.view.record).leftovers;
  }

  /** The step must have started. */
  stepNamed(name: string): StepRecord {
    return present(this.steps.get(name)?.[0] ?? stepNamed(this.view, name), 'the step has started');
  }

  change(fields: Partial<RunRecord> | undefined): void {
    this.fields = { ...this.fields, ...fields };
  }

  /** The step has started, or has changed without an outcome. */
  keepStep(step: StepRecord, bytes: number): void {
    this.bytes += bytes - (this.steps.get(step.name)?.[1] ?? 0);
    this.steps.set(step.name, [step, bytes]);
  }

  addProgress(value: unknown, bytes: number): void {
    const withBrackets = bytes + '[],'.length;
    this.bytes += withBrackets;
    this.progress.push([value === undefined ? [] : [value], withBrackets]);
  }

  /** Retention keeps the job and what follows it. Anything that the view has from before must be stored again. */
  claim(job: Job): Store {
    const { phase, ownerId, recordId, messages, base, record: stored } = this.view;
    const isInJob = job.id === recordId && messages === 0 && job.isInRun;
    // A step must not see an input that a replay would not get.
    const hasNewInput = 'input' in this.fields || 'accepted' in this.fields;
    const isKept = ownerId === job.id && (phase === 'claimed' || isInJob) && !hasNewInput;
    const replaced = phase === 'waiting' && ownerId !== job.id && { leftovers: { timerId: ownerId } };
    const readFrom = base && (base.readThrough < stored.readThrough ? base : stored).readThrough;
    const source = isKept ? { readFrom } : { record: this.wholeRecord({ ...replaced }) };
    return storeOf({ type: 'began', data: { job: job.id, attempt: job.attempt, ...source } });
  }

  admission(tags: readonly string[]): Store {
    return storeOf({ type: 'admit', tags });
  }

  /** Stores these changed steps, and as much else as fits. Only a whole record can have the marker. */
  store(changed: readonly Sized<StepRecord>[], job: Job): Store {
    const { view } = this;
    const records = changed.map(([step]) => step);
    let used = changed.reduce((sum, [, bytes]) => sum + bytes, 0);
    const fits = ([, bytes]: Sized<unknown>): boolean => {
      used += bytes;
      return used === bytes || used <= TASK_LIMITS.valueBytes;
    };
    const started = takeWhile(this.steps.values(), fits);
    const steps = [...new Map([...started, ...records].map((step) => [step.name, step])).values()];
    const yieldsToMessages = records.some(isEndedByTime);
    if (!view.isExtended && records.some((step) => needsMarker(step, view.record))) {
      const data = { job: job.id, attempt: job.attempt, record: this.wholeRecord({}, steps) };
      return { ...storeOf({ type: 'began', data }), yieldsToMessages, steps };
    }
    const values = takeWhile(this.progress, fits);
    const earlier = values.length > 1 ? values.slice(0, -1) : undefined;
    const progress = values.length > 0 && { earlier, progress: values.at(-1) };
    const write = { type: 'step', data: { steps, ...progress } } as const;
    return { kind: 'store', write, yieldsToMessages, steps, progressCount: values.length };
  }

  stored({ write, steps, progressCount }: Store, id: string, atMs: number): void {
    applyWrite(this.view, write, id, atMs);
    if (write.type === 'began' && write.data.record !== undefined) this.fields = {};
    for (const { name } of steps) {
      this.bytes -= this.steps.get(name)?.[1] ?? 0;
      this.steps.delete(name);
    }
    for (const [, bytes] of this.progress.splice(0, progressCount)) this.bytes -= bytes;
  }

  /** The stored record with all changes. It has no field for a cancellation, so it must leave one unread. */
  wholeRecord(changes: Partial<RunRecord>, changedSteps?: readonly StepRecord[]): RunRecord {
    const { view } = this;
    const steps = [...view.record.steps];
    for (const step of changedSteps ?? this.steps.values().map(([started]) => started))
      steps[positionOf(view, step.name) ?? steps.length] = step;
    const readThrough = view.cancel === undefined ? view.seenThrough : view.record.readThrough;
    return { ...view.record, ...this.fields, threwAfter: this.path.threwAfter, steps, readThrough, ...changes };
  }

  /** A truncated record is for a node with a lower limit than the default, or an input that nobody has checked. */
  endRecord(outcome: NonNullable<RunRecord['outcome']>): RunRecord {
    const bare = outcome.isTruncated && { ...NO_CONTENT, errors: undefined };
    return this.wholeRecord({ ...bare, outcome, leftovers: undefined, waitingFor: undefined });
  }
}

function isEndedByTime(step: StepRecord): boolean {
  return (step.kind === 'waitFor' || step.kind === 'sleep') && hasEnded(step) && step.value === undefined;
}

function storeOf(write: OwnWrite): Store {
  return { kind: 'store', write, yieldsToMessages: false, steps: [], progressCount: 0 };
}

function takeWhile<Value>(items: Iterable<Sized<Value>>, fits: (item: Sized<Value>) => boolean): Value[] {
  const taken: Value[] = [];
  for (const item of items) {
    if (!fits(item)) break;
    taken.push(item[0]);
  }
  return taken;
}
