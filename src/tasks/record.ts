/** A run's record, as its `began`, `wait` and `end` events store it in JSON. All times are by the cluster's clock. */
import { invalidArgument, messageOf } from '../base/index.ts';
import { type ParentLink, type RunName, TASK_LIMITS } from './layout.ts';

export type EndState = 'succeeded' | 'failed' | 'cancelled';

/** An error as a run's record keeps it. Long texts are shortened. */
export interface RunError {
  readonly name: string;
  readonly message: string;
  readonly stack?: string | undefined;
  /** The step that failed, if the error is a `StepFailed`. */
  readonly step?: string | undefined;
}

export interface StepRecord {
  readonly name: string;
  readonly kind: 'run' | 'sleep' | 'waitFor' | 'map' | 'call';
  readonly startedMs: number;
  endedMs?: number | undefined;
  /** Its place among the ended steps. A replay resolves them in this order, so that a race keeps its winner. */
  order?: number | undefined;
  /** The end of its sleep, timeout or backoff. */
  wakeMs?: number | undefined;
  value?: unknown;
  /** The error of the last attempt. An ended step with an error has failed. */
  error?: RunError | undefined;
  failures?: number | undefined;
  /** For a failed step, the number of steps that the run had then. Later ones may have undone the earlier. */
  stepsAtFailure?: number | undefined;
  children?: Children | undefined;
}

export interface Children {
  readonly task: string;
  /** The start of their ids, which no other step of any run has. */
  readonly key: string;
  /** Each `retry()` of the parent starts the unfinished children again, under new ids. */
  round: number;
  /** The inputs before this index have their runs in this round. */
  started: number;
  /** By index: null until the child has succeeded, and then its round and its output. */
  readonly results: (readonly [round: number, output?: unknown] | null)[];
  failure?: RunError | undefined;
  /** The time of the first failure, or else of the last success. */
  reportedMs?: number | undefined;
}

export interface RunRecord {
  /** The id of the `start` event. It tells the run from a later one that has its id, once retention has deleted it. */
  readonly startId: string;
  readonly input?: unknown;
  tags: readonly string[];
  readonly parent?: ParentLink | undefined;
  /** The W3C trace context of the starter. */
  readonly traceparent?: string | undefined;
  readonly createdMs: number;
  startedMs?: number | undefined;
  endedMs?: number | undefined;
  restarts?: number | undefined;
  /** The handler's failed attempts since the start or the last `retry()`, and their last errors. */
  failures?: number | undefined;
  errors?: readonly (RunError & { readonly atMs: number })[] | undefined;
  /** The last work that preceded an error of the handler itself. It may be a compensation, until a replay calls it. */
  threwAfter?: string | undefined;
  /** The handler does not run before this time: the end of a delay or of its backoff. */
  notBeforeMs?: number | undefined;
  progress?: unknown;
  /** In the order in which they started. */
  steps: StepRecord[];
  signals: (readonly [name: string, atMs: number, value?: unknown])[];
  /** The record has absorbed every message up to this event id. */
  readThrough: string;
  waits?: number | undefined;
  /** In a `wait`: the steps that the handler waits for. */
  waitingFor?: readonly string[] | undefined;
  /** The attempt of the owning job that last recorded the outcome of a step. */
  fruitfulAttempt?: number | undefined;
  /** What an earlier owner has left open. A worker cancels it before it runs the handler. */
  leftovers?: { readonly timerId?: string | undefined; readonly children?: readonly RunName[] | undefined } | undefined;
  /** Set in an `end`. A run without a claim does not know the cluster's time, so it stores how long it ran. */
  outcome?: (Outcome & { readonly ranMs?: number | undefined; readonly isTruncated?: true }) | undefined;
}

export interface Outcome {
  readonly state: EndState;
  readonly output?: unknown;
  readonly error?: RunError | undefined;
}

/** The data of a `signal` event. */
export interface Signal {
  readonly name: string;
  readonly value?: unknown;
  /**
   * The signal does not count if it is stored at or after this time. `send()` states the timeout that it has seen, or
   * null, because it reports whether the signal counts. Otherwise, the timeout in the record applies.
   */
  readonly deadlineMs?: number | null | undefined;
}

/** The data of a `child` event. */
export interface ChildReport {
  readonly id: string;
  readonly output?: unknown;
  readonly error?: RunError | undefined;
}

/** The data of a `step` event. */
export interface StepChanges {
  readonly steps: readonly StepRecord[];
  readonly progress?: readonly [value?: unknown] | undefined;
  readonly attempt?: number | undefined;
}

export function waitOf({ steps }: RunRecord, signal: string): StepRecord | undefined {
  return steps.find(({ kind, name }) => kind === 'waitFor' && name === signal);
}

export function childId({ key, round, results }: Children, index: number): string {
  return `${key}.${results[index]?.[0] ?? round}.${index}`;
}

/** The indexes of the children that have started, and have not succeeded. */
export function openIndexes({ results, started }: Children): number[] {
  return [...results.keys()].filter((index) => index < started && results[index] === null);
}

export function openChildren({ steps, leftovers }: RunRecord): RunName[] {
  const open = steps.flatMap(({ children }) =>
    children === undefined
      ? []
      : openIndexes(children).map((at) => ({ task: children.task, id: childId(children, at) })),
  );
  return [...(leftovers?.children ?? []), ...open];
}

/** In an array, JSON would turn undefined into null, so it is left out. */
export function withValue<Head>(head: Head, value: unknown): readonly [Head, unknown?] {
  return value === undefined ? [head] : [head, value];
}

/** Parses a value that an operator has typed. Handlers get JavaScript numbers, so a longer id would change. */
export function parseValue(text: string, field: string): unknown {
  try {
    return JSON.parse(text, (_, part: unknown) => {
      if (typeof part !== 'number' || Math.abs(part) <= Number.MAX_SAFE_INTEGER) return part;
      throw new Error('a number above 9007199254740991 would be rounded; put it in quotes');
    });
  } catch (cause) {
    throw invalidArgument(`${field}: ${messageOf(cause)}`, { cause });
  }
}

const UTF8 = new TextEncoder();

export function jsonBytes(value: unknown): number {
  return UTF8.encode(JSON.stringify(value) ?? '').byteLength;
}

export function limitError(message: string): RunError {
  return { name: 'LimitReached', message };
}

export function tooLarge(what: string): RunError {
  const limit = `${TASK_LIMITS.recordBytes / 1024} KiB`;
  return limitError(`${what} would make the run's record larger than ${limit}; store large values elsewhere`);
}
