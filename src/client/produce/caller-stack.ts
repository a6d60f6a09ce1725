/*
 * An append fails in the callback of a connection or timer, whose stack has no frame of the application. Capturing a
 * stack in each call would slow down the successful ones, so V8's async stack trace is taken at the failure instead.
 */
import { FlotillaError } from '../../base/index.ts';

/** Limits the work when all pending calls fail at once. */
const CAPTURES_MAX = 256;
let captures = 0;

/** Resolve a promise with the result. It rejects with a copy of the error whose stack lists the awaiting functions. */
export async function rejectInCaller(error: FlotillaError, onCaptured: () => void): Promise<never> {
  // The original stack of a defect is the more useful one, and a copy would lose the behavior of a subclass.
  const isCaptured = ++captures <= CAPTURES_MAX && error.code !== 'INTERNAL' && error.constructor === FlotillaError;
  // The caller's promise follows this one only after the second microtask.
  await Promise.resolve();
  await Promise.resolve();
  captures--;
  // The calls of a batch share their error.
  const own = isCaptured ? Object.assign(new FlotillaError(error.code, error.message, error), error) : error;
  onCaptured();
  throw own;
}
