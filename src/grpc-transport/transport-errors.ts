import { type ErrorCode, type ErrorReason, FlotillaError, messageOf } from '../base/index.ts';
import { nameLookups } from '../blocking-io/index.ts';

/** The parts of a transport failure's message, for callers that build a message of their own. */
interface Parts {
  /** What went wrong, without the node's address. */
  readonly problem?: string;
  /** The failure as the reason why a whole call, which had this time limit, reached no node. */
  readonly summary: (limitMs: number) => string;
}

interface Details {
  readonly cause?: unknown;
  readonly reason?: ErrorReason | undefined;
  /** Whether the attempt ran out of time. */
  readonly isTimeout?: boolean;
}

/** Kept beside the errors, which reach applications and must print and compare like any other. */
const PARTS = new WeakMap<FlotillaError, Parts>();

function withParts(error: FlotillaError, parts: Parts): FlotillaError {
  PARTS.set(error, parts);
  return error;
}

/** The error for a call that was never sent. */
export function connectionError(address: string, why: string, details: Details = {}): FlotillaError {
  const problem = `can't be reached: ${why}`;
  const summary = (limitMs: number): string => (details.isTimeout ? notConnected(address, limitMs) : why);
  return withParts(new FlotillaError('UNREACHABLE', `${address}: ${problem}`, details), { problem, summary });
}

/** The error for a call that may have been sent, and that the transport ended. */
export function interruptedCallError(
  code: ErrorCode,
  address: string,
  problem: string,
  details: Details,
): FlotillaError {
  const summary = (limitMs: number): string => `${address}: ${details.isTimeout ? noAnswer(limitMs) : problem}`;
  return withParts(new FlotillaError(code, `${address}: ${problem}`, details), { problem, summary });
}

export function connectTimeoutError(address: string, timeoutMs: number, cause?: unknown): FlotillaError {
  const summary = (limitMs: number): string => `${address} can't be reached within ${limitMs} ms`;
  return withParts(new FlotillaError('UNREACHABLE', summary(timeoutMs), { cause }), { summary });
}

export function responseTimeoutError(address: string, timeoutMs: number): FlotillaError {
  const summary = (limitMs: number): string => `${address} has not answered within ${limitMs} ms`;
  return withParts(new FlotillaError('DEADLINE_EXCEEDED', summary(timeoutMs)), { summary });
}

/** The error for a call that was not sent because a probe before it got no response. */
export function probeError(address: string, cause: FlotillaError): FlotillaError {
  const what = `${address} is not responding`;
  const summary = (limitMs: number): string => `${what}: ${summaryOfFailure(cause, limitMs)}`;
  return withParts(new FlotillaError('UNREACHABLE', `${what}: ${cause.message}`, { cause }), { summary });
}

/** Describes a failed attempt with the time limit of the whole call instead of its own. */
export function summaryOfFailure(error: FlotillaError, limitMs: number): string {
  return PARTS.get(error)?.summary(limitMs) ?? error.message;
}

/** Describes a failure for a message that already names the node. */
export function problemOfFailure(error: unknown): string {
  return (error instanceof FlotillaError ? PARTS.get(error)?.problem : undefined) ?? messageOf(error);
}

function notConnected(address: string, limitMs: number): string {
  const name = nameLookups.unanswered.find(({ host }) => address.startsWith(`${host}:`));
  return name === undefined ? noAnswer(limitMs) : `the lookup of ${name.host} did not finish within ${limitMs} ms`;
}

function noAnswer(limitMs: number): string {
  return `no answer within ${limitMs} ms`;
}
