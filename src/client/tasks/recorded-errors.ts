/** Turns what a handler or a step has thrown into what the run's record keeps. */
import { inspect } from 'node:util';
import { type Failure, type Outcome, type RunError, type RunName, TASK_LIMITS } from '../../tasks/index.ts';
import { errorOfOutcome, Permanent, RetryAfter, StepFailed } from './errors.ts';

/** An error keeps this many of the errors within it, each with a message of this length. They can form a cycle. */
const INNER_ERRORS = { count: 8, length: 300 };
const NAME_LENGTH = 100;

/** A handler can throw a value of any type, even one whose getters throw. */
export function failureOf(thrown: unknown): Failure {
  try {
    const error = runErrorOf(thrown);
    if (thrown instanceof RetryAfter) return { kind: 'deferral', error, delayMs: thrown.delayMs };
    if (thrown instanceof Permanent) return { kind: 'permanent', error };
    return { kind: thrown instanceof StepFailed ? 'failed-step' : 'error', error };
  } catch {
    return { kind: 'error', error: { name: 'Error', message: 'the thrown value could not be read' } };
  }
}

function runErrorOf(thrown: unknown): RunError {
  const error = describe(thrown, TASK_LIMITS.errorLength, { left: INNER_ERRORS.count });
  if (thrown instanceof StepFailed) return { ...error, code: thrown.cause.code, stack: thrown.cause.stack };
  const { stack } = (thrown ?? {}) as Partial<AggregateError & { code: unknown }>;
  return { ...error, stack: typeof stack === 'string' ? shorten(stack, TASK_LIMITS.errorLength) : undefined };
}

function describe(thrown: unknown, length: number, budget: { left: number }): RunError {
  const {
    name,
    message,
    code,
    cause,
    errors,
    constructor: type,
  } = (thrown ?? {}) as Partial<AggregateError & { code: unknown }>;
  const isCode = typeof code === 'string' || typeof code === 'number';
  const ownCode = isCode ? { code: typeof code === 'string' ? shorten(code, NAME_LENGTH) : code } : {};
  if (typeof message !== 'string')
    return {
      name: 'Error',
      message: shorten(typeof thrown === 'string' ? thrown : inspect(thrown), length),
      ...ownCode,
    };
  const inner = (part: unknown): RunError[] => (budget.left-- > 0 ? [describe(part, INNER_ERRORS.length, budget)] : []);
  const [innerCause] = cause === undefined ? [] : inner(cause);
  const innerErrors = Array.isArray(errors) ? errors.slice(0, INNER_ERRORS.count).flatMap(inner) : [];
  // A message such as "fetch failed", or the empty one of an `AggregateError`, explains nothing by itself.
  const details = [...innerErrors, ...(innerCause ? [innerCause] : [])].filter(
    (each) => !message.includes(each.message),
  );
  const text = [message, details.map((each) => each.message).join('; ')].filter(Boolean).join(': ');
  // A subclass inherits the name "Error" unless it sets its own.
  const className = name === 'Error' && Error.isError(thrown) ? type?.name : name;
  return {
    name: typeof className === 'string' && className !== '' ? shorten(className, NAME_LENGTH) : 'Error',
    message: shorten(text, length),
    ...ownCode,
    ...(thrown instanceof StepFailed && { step: thrown.step }),
    ...(innerCause && { cause: innerCause }),
    ...(innerErrors.length > 0 && { errors: innerErrors }),
  };
}

function shorten(text: string, length: number): string {
  return text.slice(0, length).toWellFormed();
}

/** What a parent's step fails with. It is the child's own error, with a message that names the child. */
export function failureOfChild(child: RunName, outcome: Outcome): RunError | undefined {
  if (outcome.state === 'succeeded') return undefined;
  const { code, message } = errorOfOutcome(child, outcome);
  return outcome.state === 'failed' ? { name: code, ...outcome.error, message } : { name: code, code, message };
}
