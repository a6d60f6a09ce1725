/** Checks the events of one run against the guarantees of tasks. It shares no code with the fold. */

export interface StepCall {
  readonly name: string;
  readonly key: string;
  /** The id of the caller's last `began`. */
  readonly claimId: string;
}

/** The step that keeps workers of 0.9.0 away from a record. No handler has called it. */
function isMarker({ order }): boolean {
  return typeof order === 'object';
}

/** The newest state of each step. */
function merged(steps: readonly object[], later: readonly object[]): object[] {
  return [...new Map([...steps, ...later].map((step) => [step.name, step])).values()];
}

export class History {
  readonly violations: string[] = [];
  readonly lines: string[] = [];
  state: 'open' | 'cancelled' | 'ended' = 'open';
  /** The record in the last `end`. */
  record;
  /** The signals since the last restart. */
  readonly signals = new Map<string, unknown>();
  restarts = 0;
  /** The time of the last event. */
  changedMs = 0;
  /** By idempotency key, the id of the event that first had the step's result. */
  private readonly recordedAt = new Map<string, string>();
  /** The results as JSON, by step. */
  private readonly succeeded = new Map<string, string>();
  /** The idempotency keys, by the number of restarts and the step. */
  private readonly keys = new Map<string, string>();
  private readonly restartIds: string[] = [];
  /** Whether the newest record keeps workers of 0.9.0 away, by the marker or by a base. */
  private isMarked = false;
  /** By tag, the text of each base, and the steps that were stored after it. */
  private readonly bases = new Map<string, { text: string; later: object[] }>();

  add(event): void {
    const { id, type, parentId } = event;
    this.lines.push(`${id} ${type} ${event.text().replaceAll(/~{20,}/g, '~')}`);
    this.changedMs = event.timestamp.getTime();
    if (type === 'base') {
      this.addBase(event);
      return;
    }
    const data = event.text() === '' ? undefined : event.json();
    if (type === 'step') for (const { later } of this.bases.values()) later.push(...data.steps);
    const report = (what: string) => this.violations.push(`${type} ${id} ${what}`);
    // A worker's `wait` is the response to a job.
    if (type === 'wait' && parentId === undefined) {
      if (this.state === 'open' || this.record?.outcome.state === 'succeeded')
        report('retries a run that has not failed');
      this.retry(id, data);
      this.addRecord(id, type, data, report);
    } else if (type === 'cancel' && this.state === 'open') this.state = 'cancelled';
    else if (type === 'signal') {
      if (this.state !== 'open' || this.signals.has(data.name)) report('was accepted too late');
      if (event.timestamp.getTime() < (data.deadlineMs ?? Infinity)) this.signals.set(data.name, data.value);
    } else if (type === 'step' && parentId !== undefined && this.state === 'ended') {
      // The last steps of a run that has a base follow its `end`, in the same response.
      this.record.steps = merged(this.record.steps, data.steps);
      this.addRecord(id, type, data, report);
    } else if (['began', 'step', 'wait', 'end'].includes(type)) this.addWrite(id, type, data, report);
  }

  /** A zombie may repeat a step that a later claim has recorded. No other call may follow a step's result. */
  checkCall({ name, key, claimId }: StepCall): void {
    const restarts = this.restartIds.filter((id) => id < claimId).length;
    if (this.keys.getOrInsert(`${restarts} ${name}`, key) !== key)
      this.violations.push(`claim ${claimId} calls ${name} with another idempotency key`);
    const recordedAt = this.recordedAt.get(key);
    if (recordedAt !== undefined && recordedAt < claimId)
      this.violations.push(`claim ${claimId} repeats the step that ${recordedAt} has recorded`);
  }

  private addBase(event): void {
    const tag = event.tags.find((each) => /^task-base:./.test(each));
    this.bases.getOrInsert(tag, { text: '', later: [] }).text += event.text().replace(/^\d+ /, '');
  }

  /** Adds the content of its base to a short record. The signals after a base are only in their own events. */
  private wholeRecord(record) {
    if (record?.base === undefined) return record;
    const { text, later } = this.bases.get(`task-base:${record.base.key}`);
    const { input, steps } = JSON.parse(text);
    return { ...record, input, steps: merged(steps, later), signals: [...this.signals] };
  }

  private retry(id: string, { restarts = 0 }): void {
    this.state = 'open';
    this.record = undefined;
    if (restarts === this.restarts) return;
    for (const known of [this.succeeded, this.signals]) known.clear();
    this.restarts = restarts;
    this.restartIds.push(id);
  }

  private addWrite(id: string, type: string, data, report): void {
    const isCancellation = data.outcome?.state === 'cancelled';
    if (this.state === 'ended') report('follows the end');
    // A worker may claim a cancelled run in order to end it.
    if (this.state === 'cancelled' && type !== 'began' && !isCancellation) report('follows a cancellation');
    if (this.state === 'open' && isCancellation) report('cancels the run without a request');
    const record = this.wholeRecord(type === 'began' ? data.record : data);
    if (record === undefined) return;
    this.addRecord(id, type, record, report);
    if (type === 'end') Object.assign(this, { state: 'ended', record });
    if (type === 'wait')
      for (const name of this.signals.keys()) {
        if (record.waitingFor?.includes(name)) report(`waits for the signal ${name}, which it has`);
        if (!record.signals.some(([known]) => known === name)) report(`has lost the signal ${name}`);
      }
  }

  /** A worker that has the run already stores a second `began` if a result needs the marker. */
  private addRecord(id: string, type: string, record, report): void {
    const results = record.steps.filter((step) => !isMarker(step) && step.order !== undefined && !step.error);
    if (type !== 'step') this.isMarked = record.base !== undefined || record.steps.some(isMarker);
    if (!this.isMarked && results.some(({ types }) => types !== undefined)) report('has a date, but no marker');
    for (const step of results) this.addResult(id, step, report);
    if (type === 'step') return;
    for (const name of this.succeeded.keys())
      if (!results.some((step) => step.name === name)) report(`has lost the step ${name}`);
  }

  private addResult(id: string, { name, kind, value, types }, report): void {
    const result = JSON.stringify({ value, types });
    if (this.succeeded.has(name)) {
      if (this.succeeded.get(name) !== result) report(`changes the result of ${name}`);
      return;
    }
    this.succeeded.set(name, result);
    if (kind === 'run') this.recordedAt.set(value.key, id);
    if (kind === 'waitFor' && value === undefined && this.signals.has(name))
      report(`times out after the signal ${name}`);
  }
}
