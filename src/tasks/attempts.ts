/** Counts the failed attempts of a handler or a step, and decides when the next one begins. */
import { TASK_LIMITS } from './layout.ts';
import type { Attempts, RunError } from './record.ts';

/** What a handler or a step has thrown. */
export type Failure =
  /** Any error, or a timeout. */
  | { readonly kind: 'error'; readonly error: RunError }
  /** `RetryAfter`. */
  | { readonly kind: 'deferral'; readonly error: RunError; readonly delayMs: number }
  /** `Permanent`. */
  | { readonly kind: 'permanent'; readonly error: RunError }
  /** `StepFailed`, whose step has used its own attempts. */
  | { readonly kind: 'failed-step'; readonly error: RunError }
  /** Nothing was thrown, but the run cannot continue, as after a wrong call of a step. No `catch` sees this. */
  | { readonly kind: 'fault'; readonly error: RunError };

export interface RetryPolicy {
  readonly attempts: number;
  readonly backoffMs: number;
}

const BACKOFF_MAX_MS = 5 * 60 * 1000;
/** A `RetryAfter` uses no attempt, so only this keeps a delay of 0 from looping. */
const DEFERRAL_MIN_MS = 100;

export function withFailure(before: Attempts, { kind, error }: Failure, atMs: number): Attempts {
  const { failures = 0, deferrals = 0, errors = [] } = before;
  return {
    failures: failures + 1,
    deferrals: deferrals + Number(kind === 'deferral') || undefined,
    errors: [...errors, { ...error, atMs }].slice(-TASK_LIMITS.errors),
  };
}

function usedAttempts({ failures = 0, deferrals = 0 }: Attempts): number {
  return failures - deferrals;
}

/** Whether the attempt that follows these failures is the last, unless it ends with `RetryAfter`. */
export function isLastAttempt(before: Attempts, { attempts }: RetryPolicy): boolean {
  return usedAttempts(before) + 1 >= attempts;
}

/** Returns the delay before the next attempt, or undefined if there is none. `jitter` is from 0 to 1. */
export function backoffOf(before: Attempts, failure: Failure, policy: RetryPolicy, jitter: number): number | undefined {
  if (failure.kind === 'deferral') return Math.max(failure.delayMs, DEFERRAL_MIN_MS);
  if (failure.kind !== 'error' || isLastAttempt(before, policy)) return undefined;
  const doubledMs = policy.backoffMs * 2 ** Math.min(usedAttempts(before), 30);
  return Math.ceil(Math.min(doubledMs, Math.max(policy.backoffMs, BACKOFF_MAX_MS)) * (0.5 + jitter / 2));
}
