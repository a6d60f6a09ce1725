/** The changes of a run's record that a worker has decided on and not yet stored, and the writes that store them. */
import { present } from '../base/index.ts';
import { needsMarker, withMarker } from './extended-form.ts';
import { applyWrite, hasRoom, type OwnWrite, positionOf, type RunView, stepNamed } from './fold.ts';
import type { HandlerPath } from './handler-path.ts';
import type { MachineTerms, Store } from './machine-terms.ts';
import { hasEnded, type Leftovers, type RunRecord, type StepChanges, type StepRecord } from './record.ts';

type Job = MachineTerms['job'];

export class UnsavedChanges {
  /** The last value of `progress()`, which may be undefined. */
  progress: StepChanges['progress'];
  private readonly view: RunView;
  private readonly path: Pick<HandlerPath, 'threwAfter' | 'reports'>;
  /** The steps that have started. */
  private readonly steps = new Map<string, StepRecord>();
  /** Only a whole record stores these. After a crash, the next worker decides on them again. */
  private fields: Partial<RunRecord> = {};
  /** The progress in the write in flight. A step can report more meanwhile. */
  private sentProgress: StepChanges['progress'];

  constructor(view: RunView, path: Pick<HandlerPath, 'threwAfter' | 'reports'>) {
    this.view = view;
    this.path = path;
  }

  get hasSteps(): boolean {
    return this.steps.size > 0;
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
    return present(this.steps.get(name) ?? stepNamed(this.view, name), 'the step has started');
  }

  change(fields: Partial<RunRecord>): void {
    this.fields = { ...this.fields, ...fields };
  }

  /** The schema's output is only a fallback, so it must not keep a large input from running. */
  acceptInput(changes: Pick<RunRecord, 'input' | 'accepted'> = {}): void {
    const { accepted, ...input } = changes;
    this.change(accepted?.value === undefined || accepted.isFinal || hasRoom(this.view, accepted) ? changes : input);
  }

  startStep(step: StepRecord): void {
    this.steps.set(step.name, step);
  }

  /** Retention keeps the job and what follows it. Anything that the view has from before must be stored again. */
  claim(job: Job): Store {
    const { phase, ownerId, recordId, messages } = this.view;
    const isInJob = job.id === recordId && messages === 0 && job.isInRun;
    // A step must not see an input that a replay would not get.
    const hasNewInput = 'input' in this.fields || 'accepted' in this.fields;
    const isKept = ownerId === job.id && (phase === 'claimed' || isInJob) && !hasNewInput;
    const replaced = phase === 'waiting' && ownerId !== job.id && { leftovers: { timerId: ownerId } };
    const record = isKept ? undefined : this.wholeRecord({ ...replaced });
    return this.storeOf({ type: 'began', data: { job: job.id, attempt: job.attempt, record } }, record !== undefined);
  }

  admission(tags: readonly string[]): Store {
    return this.storeOf({ type: 'admit', tags }, false);
  }

  /** Stores the started steps, these changed ones and the progress. Only a whole record can have the marker. */
  store(changed: readonly StepRecord[], job: Job): Store {
    const { isExtended, record: stored } = this.view;
    const steps = [...new Map([...this.steps, ...changed.map((step) => [step.name, step] as const)]).values()];
    const yieldsToMessages = changed.some(
      (step) => (step.kind === 'waitFor' || step.kind === 'sleep') && hasEnded(step) && !step.value,
    );
    const write: OwnWrite =
      isExtended || !changed.some((step) => needsMarker(step, stored))
        ? { type: 'step', data: { steps, progress: this.progress, reports: this.progress && this.path.reports } }
        : { type: 'began', data: { job: job.id, attempt: job.attempt, record: this.wholeRecord({}, steps) } };
    return { ...this.storeOf(write, true), yieldsToMessages };
  }

  private storeOf(write: OwnWrite, takesProgress: boolean): Store {
    this.sentProgress = takesProgress ? this.progress : undefined;
    return { kind: 'store', write, yieldsToMessages: false, hasProgress: this.sentProgress !== undefined };
  }

  stored({ write }: Store, id: string, atMs: number): void {
    applyWrite(this.view, write, id, atMs);
    const isWhole = write.type === 'began' && write.data.record !== undefined;
    if (isWhole) this.fields = {};
    if (isWhole || write.type === 'step') this.steps.clear();
    if (this.progress === this.sentProgress) this.progress = undefined;
  }

  /** The stored record with all changes. It has no field for a cancellation, so it must leave one unread. */
  wholeRecord(changes: Partial<RunRecord>, changedSteps: Iterable<StepRecord> = this.steps.values()): RunRecord {
    const { view } = this;
    const steps = [...view.record.steps];
    for (const step of changedSteps) steps[positionOf(view, step.name) ?? steps.length] = step;
    return withMarker({
      ...view.record,
      ...this.fields,
      ...(this.progress && { progress: this.progress[0], reports: this.path.reports }),
      threwAfter: this.path.threwAfter,
      steps,
      readThrough: view.cancel === undefined ? view.seenThrough : view.record.readThrough,
      ...changes,
    });
  }

  /** A truncated record is for a node with a lower limit than the default, or an input that nobody has checked. */
  endRecord(outcome: NonNullable<RunRecord['outcome']>): RunRecord {
    const bare = {
      input: undefined,
      accepted: undefined,
      progress: undefined,
      errors: undefined,
      steps: [],
      signals: [],
    };
    return this.wholeRecord({ ...(outcome.isTruncated && bare), outcome, leftovers: undefined, waitingFor: undefined });
  }
}
