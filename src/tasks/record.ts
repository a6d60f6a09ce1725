/** A run's record, as its `began`, `wait` and `end` events store it in JSON. All times are by the cluster's clock. */
import { invalidArgument, messageOf } from '../base/index.ts';
import { type ParentLink, type RunName, TASK_LIMITS } from './layout.ts';

export type EndState = 'succeeded' | 'failed' | 'cancelled';

/** An error as a run's record keeps it. Long texts are shortened. */
export interface RunError {
  readonly name: string;
  readonly message: string;
  /** The error's own `code`, or that of the step or child that caused it. */
  readonly code?: string | number | undefined;
  readonly stack?: string | undefined;
  readonly cause?: RunError | undefined;
  /** The first errors of an `AggregateError`. */
  readonly errors?: readonly RunError[] | undefined;
  /** The step that failed, if the error is a `StepFailed`. */
  readonly step?: string | undefined;
}

/** Says which parts of a JSON value stand for a `Date`, a `bigint` and so on. See encoding.ts. */
export type Types = string | readonly [string, Types] | { readonly [key: string]: Types };

/** What is stored beside a JSON value. A program that ignores it still gets the plain JSON. */
export interface Annotations {
  readonly types?: Types | undefined;
  /** The output of the value's schema, if it differs from the value. Without `value`, only its types differ. */
  readonly accepted?:
    | { readonly value?: unknown; readonly types?: Types | undefined; readonly isFinal?: true | undefined }
    | undefined;
}

export interface StoredValue extends Annotations {
  readonly value?: unknown;
}

/** The failed attempts of a handler or a step, since the start or the last `retry()`. */
export interface Attempts {
  readonly failures?: number | undefined;
  /** How many of the failures were a `RetryAfter`, which the limit of attempts ignores. */
  readonly deferrals?: number | undefined;
  /** The last errors, oldest first. */
  readonly errors?: readonly (RunError & { readonly atMs: number })[] | undefined;
}

export interface StepRecord extends Attempts {
  readonly name: string;
  readonly kind: 'run' | 'sleep' | 'waitFor' | 'map' | 'call';
  readonly startedMs: number;
  readonly endedMs?: number | undefined;
  /** Its place among the ended steps. A replay resolves them in this order, so that a race keeps its winner. */
  readonly order?: number | undefined;
  /** The end of its sleep, timeout or backoff. */
  readonly wakeMs?: number | undefined;
  /** For a repeated wait, whose `name` has a number: the name of its signals. */
  readonly signal?: string | undefined;
  /** The keys of the signals that the schema has refused during a wait, with the reason. */
  readonly refused?: readonly (readonly [key: string | true, reason: string])[] | undefined;
  /** The result of a function. A wait that has taken a signal has its key: its id, or else `true`. */
  readonly value?: unknown;
  readonly types?: Types | undefined;
  /** The error of the last attempt. An ended step with an error has failed. */
  readonly error?: RunError | undefined;
  /** For a failed step, the number of steps that the run had then. Later ones may have undone the earlier. */
  readonly stepsAtFailure?: number | undefined;
  readonly children?: Children | undefined;
}

/** The runs that a `call` or a `map` has started. A child keeps its id until the parent is restarted. */
export interface Children {
  readonly task: string;
  /** The start of their ids, which no other step of any run has. */
  readonly key: string;
  /** A part of their ids. It is above 0 only if 0.9.0 has retried the parent. */
  readonly round: number;
  /** The inputs before this index have their runs. */
  readonly started: number;
  /** By index: null until the child has succeeded, and then its round and its output. */
  readonly results: readonly (readonly [round: number, output?: unknown, annotations?: Annotations] | null)[];
  /** The error of the child that failed first. */
  readonly failure?: RunError | undefined;
  /** The indexes of the children that have failed or were cancelled. It counts only together with `failure`. */
  readonly failed?: readonly number[] | undefined;
  /** The time of the last report. */
  readonly reportedMs?: number | undefined;
  /** Set by the parent's `retry()`, until a worker has retried the unfinished children in the same way. */
  readonly reopen?: 'retry' | 'continue' | undefined;
  /** Names that retry, so that a worker that takes over does not retry a child again. */
  readonly reopenId?: string | undefined;
  /** The failures that were reported up to this event id are from before that. */
  readonly reopenedThrough?: string | undefined;
}

export interface RunRecord extends Attempts {
  /** The id of the `start` event. It tells the run from a later one that has its id, once retention has deleted it. */
  readonly startId: string;
  readonly input?: unknown;
  readonly accepted?: Annotations['accepted'];
  /** Whether the starter has applied a schema to the input. */
  readonly isValidated?: true | undefined;
  /** Whether a worker has called the handler with it. */
  readonly isAccepted?: true | undefined;
  /** When the schema of a worker first refused that input. */
  readonly refusedMs?: number | undefined;
  readonly tags: readonly string[];
  readonly parent?: ParentLink | undefined;
  /** The W3C trace context of the starter. */
  readonly traceparent?: string | undefined;
  readonly createdMs: number;
  readonly startedMs?: number | undefined;
  readonly endedMs?: number | undefined;
  readonly restarts?: number | undefined;
  /** The `reopenId` with which its parent has last retried it. */
  readonly reopenId?: string | undefined;
  /** The last work that preceded an error of the handler itself. It may be a compensation, until a replay calls it. */
  readonly threwAfter?: string | undefined;
  /** The handler does not run before this time: the end of a delay or of its backoff. */
  readonly notBeforeMs?: number | undefined;
  readonly progress?: unknown;
  /**
   * The calls of `progress()` outside the steps, up to the last wait. A replay makes them again, and must store none.
   */
  readonly reports?: number | undefined;
  /** In the order in which they started. */
  readonly steps: readonly StepRecord[];
  readonly signals: readonly (readonly [name: string, atMs: number, value?: unknown, marks?: SignalMarks])[];
  /** Set by a retry with `restart`, which forgets the signals up to this event id. Their ids can be used again. */
  readonly forgottenThrough?: string | undefined;
  /** The record has absorbed every message up to this event id. */
  readonly readThrough: string;
  /** Set if a part of a large record was erased. The run cannot continue, because it would repeat those steps. */
  readonly isDamaged?: true | undefined;
  /** Set if a large run has lost its base after its end. Another run's base can keep that end for a while longer. */
  readonly isGone?: true | undefined;
  /** In a `wait`: the steps that the handler waits for. */
  readonly waitingFor?: readonly string[] | undefined;
  /** What an earlier owner has left open. A worker cancels it before it runs the handler. */
  readonly leftovers?: Leftovers | undefined;
  /** Set in an `end`. A run without a claim does not know the cluster's time, so it stores how long it ran. */
  readonly outcome?: (Outcome & { readonly ranMs?: number | undefined; readonly isTruncated?: true }) | undefined;
}

export interface Leftovers {
  readonly timerId?: string | undefined;
  readonly children?: readonly RunName[] | undefined;
}

export interface Outcome extends Annotations {
  readonly state: EndState;
  readonly output?: unknown;
  readonly error?: RunError | undefined;
  /** The run has failed although its handler has thrown nothing, so no step's failure is the cause. */
  readonly isFault?: true | undefined;
}

/** The data of a `began` event. It needs no record if its job already keeps one. */
export interface Began {
  readonly job: string;
  /** The attempt of the job's delivery. */
  readonly attempt?: number | undefined;
  readonly record?: RunRecord | undefined;
  /** Without a record: the position from which a run that has a base must be read. */
  readonly readFrom?: string | undefined;
}

export type StartInput = Pick<RunRecord, 'input' | 'isValidated'>;

/** What a record keeps beside the value of a signal. */
export interface SignalMarks extends Annotations {
  readonly id?: string | undefined;
  /** The event's id, for a later signal without an id. It counts only if the schema refuses the earlier ones. */
  readonly spareId?: string | undefined;
  /** Whether the sender has applied a schema to the value. */
  readonly isValidated?: true | undefined;
  /** If the handler returns without taking the signal, the run starts again with this, and with its event's tags. */
  readonly start?: (StartInput & { readonly tags?: readonly string[] | undefined }) | undefined;
}

/** The data of a `signal` event. */
export interface Signal extends StoredValue, Omit<SignalMarks, 'spareId'> {
  readonly name: string;
  /**
   * A signal without an id does not count if it is stored at or after this time. `send()` states the timeout that it
   * has seen, or null, because it reports whether the signal counts. Otherwise, the timeout in the record applies.
   */
  readonly deadlineMs?: number | null | undefined;
}

/** The data of a `child` event. */
export interface ChildReport extends Annotations {
  readonly id: string;
  readonly output?: unknown;
  readonly error?: RunError | undefined;
}

/** A value of `progress()`. In an array, JSON would turn undefined into null. */
export type Progress = readonly [value?: unknown];

/** The data of a `step` event. */
export interface StepChanges {
  readonly steps: readonly StepRecord[];
  readonly progress?: Progress | undefined;
  /** The values that were reported before `progress`, and share its write. */
  readonly earlier?: readonly Progress[] | undefined;
}

export function hasEnded({ order }: StepRecord): boolean {
  return order !== undefined;
}

export function outputOf({ output, types, accepted }: Pick<Outcome, 'output' | keyof Annotations>): StoredValue {
  return { value: output, types, accepted };
}

/** The last items of a tuple that ends with a value. In an array, JSON would turn undefined into null. */
export function valueItems<Marks extends Annotations>(value: unknown, marks: Marks): readonly [unknown?, Marks?] {
  if (Object.values(marks).some((mark) => mark !== undefined)) return [value ?? null, marks];
  return value === undefined ? [] : [value];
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

export function valueTooLarge(what: string): RunError {
  const limit = `${TASK_LIMITS.valueBytes / 1024} KiB`;
  return limitError(
    `${what} exceeds the limit of ${limit} for one value; divide it, and use restart() if it keeps growing`,
  );
}

export function runTooLarge(what: string): RunError {
  const limit = `${TASK_LIMITS.recordBytes / 1024 / 1024} MiB`;
  return limitError(
    `${what} would exceed the limit of ${limit} for a run; use restart() to continue with an empty record`,
  );
}
