/** What goes into a `RunMachine`, and what comes out of it. */
import type { Failure, RetryPolicy } from './attempts.ts';
import type { OwnWrite } from './fold.ts';
import type { Children, Leftovers, RunError, RunRecord, StartInput, StepRecord, StoredValue } from './record.ts';
import type { SignalCheck } from './signals.ts';

export interface MachineTerms {
  /** The job that owns the run, or that is about to take it from its timer. */
  readonly job: {
    readonly id: string;
    readonly attempt: number;
    /** Why its last delivery failed, if the worker has looked that up. */
    readonly lastError: string;
    /** False for a start without an id, which is outside the run's namespace. */
    readonly isInRun: boolean;
  };
  readonly policy: RetryPolicy;
  /** The time limit of each step, and of the handler between steps. */
  readonly maxRunMs: number;
  readonly input: InputVerdict;
  readonly checkSignal: SignalCheck;
  /** Returns a number from 0 up to, but not including, 1. */
  readonly random: () => number;
}

/** What the worker's schema makes of the stored input. `changes` has new defaults, or the schema's output. */
export type InputVerdict =
  | { readonly kind: 'accepted'; readonly changes?: Pick<RunRecord, 'input' | 'accepted'> | undefined }
  | { readonly kind: 'refused'; readonly error: RunError };

/** A step as the handler has called it. */
export type StepRequest =
  | { readonly kind: 'run'; readonly attempts: number | undefined }
  | { readonly kind: 'sleep'; readonly ms: number }
  /** A repeated wait names its `signal`, and the step of the `previous` wait for it. */
  | { readonly kind: 'waitFor'; readonly ms: number | undefined; readonly signal?: string; readonly previous?: string }
  | { readonly kind: 'call' | 'map'; readonly task: string; readonly count: number; readonly key: string };

/** How a handler or a step's function has ended. */
export type CallResult = { readonly kind: 'value'; readonly value: StoredValue } | Failure;

/** A handler can also return the result of `restart()`. */
export type HandlerResult = CallResult | { readonly kind: 'restart'; readonly start: StartInput };

/** Append the write, and call `stored()`. If a newer event gets in the way, fold it and ask for the next action. */
export interface Store {
  readonly kind: 'store';
  readonly write: OwnWrite;
  /** The write records a timeout or a sleep's end, which an earlier signal or report must precede in a race. */
  readonly yieldsToMessages: boolean;
  /** The changed steps and the number of progress values that it has. */
  readonly steps: readonly StepRecord[];
  readonly progressCount: number;
}

/** Hand the run to a timer, on the condition that it has no message that the view lacks. */
export interface Wait {
  readonly kind: 'wait';
  readonly record: RunRecord;
  /** By the cluster's clock. `untilMs` is infinite if only a message can continue the run. */
  readonly nowMs: number;
  readonly untilMs: number;
  /** The children whose end wakes the run. Undefined if it has no open child. */
  readonly watched: readonly string[] | undefined;
}

export type Action =
  | Store
  | Wait
  /** Cancel these, and call `leftoversCancelled()`. */
  | { readonly kind: 'cancel-leftovers'; readonly leftovers: Leftovers }
  /**
   * Look for the other runs of the debounce key. If none is in the way, perform `store`, or else call `debounced()`.
   */
  | { readonly kind: 'admit'; readonly store: Store }
  | { readonly kind: 'call-handler'; readonly attempt: number }
  /** Call the functions of these steps, and `returned()` for each. */
  | { readonly kind: 'call'; readonly steps: readonly { readonly name: string; readonly attempt: number }[] }
  /** Abort a step's function, or else the handler, and report that as its failure. */
  | { readonly kind: 'time-out'; readonly name: string | undefined }
  /** Settle the step's promise, and let the handler react before the next action. */
  | { readonly kind: 'resolve'; readonly step: StepRecord }
  /** Append some more starts together with the result of `startChildren()`, or call `childrenRefused()`. */
  | { readonly kind: 'start-children'; readonly name: string; readonly children: Children }
  /** Retry the unfinished children, fold the messages up to then, and call `childrenReopened()`. */
  | { readonly kind: 'reopen-children'; readonly name: string; readonly children: Children }
  /** Append the reports that these children owe, if they have ended or are missing, and call `childrenChecked()`. */
  | { readonly kind: 'check-children'; readonly name: string; readonly children: Children; readonly indexes: number[] }
  /** Wait for the next input, or until this time of the worker's clock. */
  | { readonly kind: 'idle'; readonly untilMs: number }
  /** Give the job back, so that another worker continues the run. */
  | { readonly kind: 'release' }
  /** Abort whatever still runs, and append the `end`, or a `wait` without a delay. A success yields to signals. */
  | { readonly kind: 'end' | 'restart'; readonly record: RunRecord };
