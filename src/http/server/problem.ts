import { STATUS_CODES } from 'node:http';
import { ERRORS, type ErrorCode, type ErrorReason, FlotillaError, rejectedFieldOf } from '../../base/index.ts';
import { ExpiredDeliveries } from '../../stream/index.ts';

export const PROBLEM_TYPE = 'application/problem+json';

/** An error response in the problem details format of RFC 9457. */
export interface Problem {
  readonly status: number;
  /** See docs/reference/errors.md. */
  readonly code: ErrorCode;
  readonly reason?: ErrorReason | undefined;
  readonly detail: string;
  /** HOST:PORT of the leader's gRPC endpoint. */
  readonly leader?: string | undefined;
  readonly retryAfterMs?: number | undefined;
  /** The ids of deliveries that expired before they were settled. */
  readonly expired?: readonly number[];
}

export function problemOf(error: FlotillaError): Problem {
  const { code, reason, message, leader, retryAfterMs } = error;
  const rejected = rejectedFieldOf(error);
  const expired = error instanceof ExpiredDeliveries && { expired: error.ids };
  return {
    status: ERRORS[code].http,
    code,
    reason,
    detail: rejected === undefined ? message : jsonNameOf(rejected.field) + rejected.problem,
    leader,
    retryAfterMs,
    ...expired,
  };
}

/** Returns the body of an error response. */
export function problemText({ status, code, ...rest }: Problem): string {
  return `${JSON.stringify({ type: 'about:blank', title: STATUS_CODES[status] ?? code, status, code, ...rest })}\n`;
}

/** Whether an error can be reported to the caller. Any other error is a bug in the node. */
export function isReportable(error: unknown): error is FlotillaError {
  return error instanceof FlotillaError && error.code !== 'INTERNAL';
}

function jsonNameOf(field: string): string {
  if (field === 'since_ms') return 'since';
  if (field === 'until_ms') return 'until';
  return field.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
}
