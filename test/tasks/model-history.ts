/** Checks the events of one run against the guarantees of tasks. It shares no code with the fold. */

export interface StepCall {
  readonly key: string;
  /** The id of the caller's `began`. */
  readonly claimId: string;
}

export class History {
  readonly violations: string[] = [];
  readonly lines: string[] = [];
  state: 'open' | 'cancelled' | 'ended' = 'open';
  /** The record in the last `end`. */
  record;
  /** The signals since the last restart. */
  readonly signals = new Map<string, unknown>();
  /** By idempotency key, the id of the event that first had the step's result. */
  private readonly recordedAt = new Map<string, string>();
  private readonly succeeded = new Map<string, unknown>();
  private restarts = 0;

  add(event): void {
    const { id, type, parentId } = event;
    const data = event.text() === '' ? undefined : event.json();
    this.lines.push(`${id} ${type} ${event.text()}`);
    const report = (what: string) => this.violations.push(`${type} ${id} ${what}`);
    // A worker's `wait` is the response to a job.
    if (type === 'wait' && parentId === undefined) {
      if (this.state === 'open' || this.record?.outcome.state === 'succeeded')
        report('retries a run that has not failed');
      this.retry(data);
    } else if (type === 'cancel' && this.state === 'open') this.state = 'cancelled';
    else if (type === 'signal') {
      if (this.state !== 'open' || this.signals.has(data.name)) report('was accepted too late');
      if (event.timestamp.getTime() < (data.deadlineMs ?? Infinity)) this.signals.set(data.name, data.value);
    } else if (['began', 'step', 'wait', 'end'].includes(type)) this.addWrite(id, type, data, report);
  }

  /** A zombie may repeat a step that a later claim has recorded. No other call may follow a step's result. */
  checkCall({ key, claimId }: StepCall): void {
    const recordedAt = this.recordedAt.get(key);
    if (recordedAt !== undefined && recordedAt < claimId)
      this.violations.push(`claim ${claimId} repeats the step that ${recordedAt} has recorded`);
  }

  private retry({ restarts = 0 }): void {
    this.state = 'open';
    this.record = undefined;
    if (restarts > this.restarts) for (const known of [this.succeeded, this.signals]) known.clear();
    this.restarts = restarts;
  }

  private addWrite(id: string, type: string, data, report): void {
    const isCancellation = data.outcome?.state === 'cancelled';
    if (this.state === 'ended') report('follows the end');
    // A worker may claim a cancelled run in order to end it.
    if (this.state === 'cancelled' && type !== 'began' && !isCancellation) report('follows a cancellation');
    if (this.state === 'open' && isCancellation) report('cancels the run without a request');
    const record = type === 'began' ? data.record : data;
    if (record === undefined) return;
    for (const step of record.steps) if (step.order !== undefined && !step.error) this.addResult(id, step, report);
    if (type === 'step') return;
    for (const name of this.succeeded.keys())
      if (!record.steps.some((step) => step.name === name && step.order)) report(`has lost the step ${name}`);
    if (type === 'end') Object.assign(this, { state: 'ended', record });
    if (type === 'wait')
      for (const name of this.signals.keys()) {
        if (record.waitingFor?.includes(name)) report(`waits for the signal ${name}, which it has`);
        if (!record.signals.some(([known]) => known === name)) report(`has lost the signal ${name}`);
      }
  }

  private addResult(id: string, { name, kind, value }, report): void {
    if (this.succeeded.has(name)) {
      if (this.succeeded.get(name) !== value) report(`changes the result of ${name}`);
      return;
    }
    this.succeeded.set(name, value);
    if (kind === 'run') this.recordedAt.set(value.split(':')[0], id);
    if (kind === 'waitFor' && value === undefined && this.signals.has(name))
      report(`times out after the signal ${name}`);
  }
}
