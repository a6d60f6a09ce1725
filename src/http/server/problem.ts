import { ERRORS, type ErrorCode, FlotillaError } from '../../base/index.js';
import { ExpiredDeliveries } from '../../stream/index.js';

/** What a caller is told of a failure, as RFC 9457 names it. */
export interface Problem extends Readonly<Record<string, unknown>> {
  readonly status: number;
  /** One of docs/reference/errors.md. */
  readonly code: ErrorCode;
  readonly detail: string;
  /** HOST:PORT of its gRPC port. */
  readonly leader?: string | undefined;
  readonly retryAfterMs?: number | undefined;
}

export function problemOf(error: FlotillaError): Problem {
  const { code, message, leader, retryAfterMs } = error;
  const expired = error instanceof ExpiredDeliveries && { expired: error.ids };
  return { status: ERRORS[code].http, code, detail: inJsonTerms(message), leader, retryAfterMs, ...expired };
}

/** Whether a caller is to hear of it; anything else is a defect of the node's own. */
export function isRefusal(error: unknown): error is FlotillaError {
  return error instanceof FlotillaError && error.code !== 'INTERNAL';
}

/** Use cases name a field as the protocol does: `start_after` is startAfter here, and `since_ms` since. */
function inJsonTerms(message: string): string {
  return message
    .replace(/^(since|until)_ms(?=:)/, '$1')
    .replace(/^(?:settings\.)?[a-z]+(?:_[a-z]+)+(?=[:[.])/, (field) =>
      field.replace('settings.', '').replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
    );
}
