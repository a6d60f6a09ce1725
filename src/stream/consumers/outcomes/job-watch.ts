import { callerGone, type FlotillaError, ignoreFailure, type JobState } from '../../../base/index.ts';
import type { AwaitedJob, Finding, Knowledge } from './find-outcome.ts';
import type { StoredResponse } from './job-responses.ts';

/** One caller's wait for one job. */
export class JobWatch {
  readonly job: AwaitedJob;
  /** Resolves when the job has finished. Rejects with any other outcome, or if the wait must continue elsewhere. */
  readonly finished: Promise<StoredResponse | undefined>;
  /** Resolves after the first lookup. */
  checked: Promise<void> = Promise.resolve();
  /** As of the last lookup. */
  state: JobState | undefined;
  known: Knowledge = 'nothing';
  /** If one of these counters is deleted, the job may be lost. */
  places: readonly number[];
  hasEnded = false;
  private readonly outcome = Promise.withResolvers<StoredResponse | undefined>();
  private onClosed: (() => void) | undefined;

  constructor(job: AwaitedJob, onClosed: () => void) {
    this.job = job;
    this.places = [job.id.counter];
    this.onClosed = onClosed;
    this.finished = this.outcome.promise;
    this.finished.catch(ignoreFailure);
  }

  /** The first outcome counts. */
  report(finding: Finding): void {
    if (this.hasEnded) return;
    if (finding.kind === 'pending') {
      this.state = finding.state;
      this.places = finding.places;
      if (this.known === 'nothing') this.known = 'unfinished';
    } else {
      this.hasEnded = true;
      if (finding.kind === 'finished') this.outcome.resolve(finding.response);
      else this.outcome.reject(finding.error);
    }
  }

  fail(error: FlotillaError): void {
    this.report({ kind: 'failed', error });
  }

  /** Must be called when the response has been read, or the caller has left. */
  close(): void {
    if (!this.hasEnded) this.fail(callerGone());
    this.onClosed?.();
    this.onClosed = undefined;
  }
}
