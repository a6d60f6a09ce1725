/** Follows the path that a handler takes through its steps, and finds the mistakes that would lose or repeat work. */
import type { CalledStep, CalledSteps } from './called-steps.ts';
import type { StepRequest } from './machine-terms.ts';
import { hasEnded, type RunRecord, type StepRecord } from './record.ts';

export class HandlerPath {
  /** See `RunRecord.threwAfter`. Until the handler has called that step, no new one may start. */
  threwAfter: string | undefined;
  /** A step that was called after the last one ended. If the handler returns now, it has not lost a race. */
  private unraced: string | undefined;
  private hasResolved = false;
  /** The last step with an effect that has succeeded. */
  private lastWork: string | undefined;
  /** See `RunRecord.reports`. */
  reports = 0;
  /** How many of those preceded the last wait. Undefined once anything new has happened. */
  private storedReports: number | undefined;
  private readonly lastRecordedOrder: number;

  constructor({ threwAfter, reports = 0 }: RunRecord, lastRecordedOrder: number) {
    this.threwAfter = threwAfter;
    this.storedReports = reports;
    this.lastRecordedOrder = lastRecordedOrder;
  }

  /** Counts a call of `progress()` outside the steps, and returns whether its value has been stored before. */
  repeatsProgress(steps: CalledSteps): boolean {
    this.reports++;
    return this.storedReports !== undefined && (this.reports <= this.storedReports || steps.isBehindRecord);
  }

  caughtUp(): void {
    this.storedReports = undefined;
  }

  called({ name, request }: CalledStep): void {
    // Dropping a wait for a signal loses no work. A sleep can also lose its race against a step that has ended earlier.
    if (request.kind !== 'waitFor' && !(request.kind === 'sleep' && this.hasResolved)) this.unraced ??= name;
    if (name === this.threwAfter) this.threwAfter = undefined;
  }

  resolved({ name, kind, error, order = 0 }: StepRecord): void {
    this.unraced = undefined;
    this.hasResolved = true;
    if (order > this.lastRecordedOrder) this.caughtUp();
    if (error === undefined && kind !== 'sleep' && kind !== 'waitFor') this.lastWork = name;
  }

  /** Call if the handler has thrown an error of its own. */
  threw(): void {
    this.threwAfter ??= this.lastWork;
  }

  /**
   * An attempt that does not call the step after which the previous one threw has taken another path. That step was
   * then in a `catch` or `finally`, so the recorded results may describe work that it has undone. A deployment that
   * changes the steps looks the same, so the run fails once, and the next `retry()` says which it was.
   */
  takeSkippedWork(): string | undefined {
    const { threwAfter } = this;
    if (threwAfter === undefined) return undefined;
    this.threwAfter = undefined;
    const problem = `the handler threw after step "${threwAfter}", and now takes a path without it`;
    return `${problem}; if that step undid earlier ones, retry with restart: true, and otherwise with restart: false`;
  }

  /** A handler may return with open steps only if they have lost a `Promise.race()`. Others would never run. */
  findAbandonedWork(steps: CalledSteps): string | undefined {
    const isForgotten = ({ request, isAwaited }: CalledStep): boolean => !isAwaited && request.kind !== 'waitFor';
    const name = this.unraced ?? steps.all().find(isForgotten)?.name;
    return name && `the handler has returned without awaiting step "${name}"`;
  }
}

export function findWrongCall(name: string, request: StepRequest, steps: CalledSteps): string | undefined {
  if (steps.get(name)) return 'this run already has a step of that name; await that one again, or use another name';
  // A wait that has lost a race is still open, and would take the next signal unnoticed.
  if (request.kind !== 'waitFor' || request.previous === undefined) return undefined;
  if (steps.get(request.previous)?.state === 'resolved') return undefined;
  return 'the previous wait for that signal is still open; await that one again, or end it with timeoutMs';
}

/**
 * Says how a call differs from the step that the record has under its name, if the handler would get a wrong result.
 */
export function findMismatch(request: StepRequest, recorded: StepRecord): string | undefined {
  const { kind, children, error } = recorded;
  if (kind !== request.kind) return `it was recorded as ${kind}(); give the ${request.kind}() another name`;
  if (children === undefined || !('task' in request) || fitsChildren(request, recorded)) return undefined;
  if (children.started + children.round === 0 && !(hasEnded(recorded) && error === undefined)) return undefined;
  const recordedAs = `${children.results.length} children of task "${children.task}"`;
  return `it was recorded with ${recordedAs}, and now has ${request.count} of "${request.task}"; give it another name`;
}

export function fitsChildren(
  { task, count }: Extract<StepRequest, { task: string }>,
  { children }: StepRecord,
): boolean {
  return children?.task === task && children.results.length === count;
}
