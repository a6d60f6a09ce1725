import { inspect } from 'node:util';
import { FlotillaError, invalidArgument } from '../../base/index.ts';
import type { Outcome, RunError, RunName } from '../../tasks/index.ts';
import { brand } from './brands.ts';

/**
 * Throw it from a handler or a step if another attempt cannot help.
 * @example
 * if (response.status === 404) throw new Permanent('the document was deleted');
 */
export class Permanent extends Error {
  static {
    brand(Permanent, 'Permanent');
  }

  override readonly name: string = 'Permanent';
}

/**
 * Throw it from a handler or a step to be called again after a delay of at least 100 ms. It does not count against the
 * limit of `attempts`.
 * @example
 * if (response.status === 429) throw new RetryAfter(60_000, 'the provider is overloaded');
 */
export class RetryAfter extends Error {
  static {
    brand(RetryAfter, 'RetryAfter');
  }

  override readonly name = 'RetryAfter';
  readonly delayMs: number;

  constructor(delayMs: number, message = `retry after ${delayMs} ms`, options?: ErrorOptions) {
    super(message, options);
    this.delayMs = delayOf(delayMs, 'delayMs');
  }
}

/** A step has failed permanently. Unless the handler catches it, the run fails without another attempt. */
export class StepFailed extends Error {
  static {
    brand(StepFailed, 'StepFailed');
  }

  override readonly name = 'StepFailed';
  readonly step: string;
  /** The step's last error, as the record keeps it. It is the same in every replay. */
  declare readonly cause: RunError;

  constructor(step: string, cause: RunError) {
    super(`step "${step}" failed: ${cause.message}`, { cause });
    this.step = step;
  }
}

/** About 100 years, the longest delay of a scheduled event. */
const DELAY_MS_MAX = 36_500 * 24 * 60 * 60 * 1000;

/** A computed delay may be fractional, or negative if its target time has passed. */
export function delayOf(ms: unknown, field: string): number {
  if (typeof ms === 'number' && ms <= DELAY_MS_MAX) return Math.max(0, Math.ceil(ms));
  throw invalidArgument(`${field}: ${inspect(ms)} is not a number of milliseconds of up to 100 years`);
}

export function errorOfOutcome({ task, id }: RunName, { state, error }: Outcome): FlotillaError {
  const run = `run ${JSON.stringify(id)} of task "${task}"`;
  const why = error === undefined ? '' : `: ${error.message}`;
  return state === 'cancelled'
    ? new FlotillaError('RUN_CANCELLED', `${run} was cancelled${why}`, { cause: error })
    : new FlotillaError('RUN_FAILED', `${run} failed${why}`, { cause: error });
}
