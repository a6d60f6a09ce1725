import type { ErrorObject } from 'ajv';
import { shorten } from '../event/index.ts';
import { below } from './dialects.ts';

/** The location at which a value violates a schema, and the reason. */
export interface Violation {
  /** A JSON pointer (RFC 6901); empty for the whole value. */
  readonly pointer: string;
  /** The message that follows the location, such as "must be string". */
  readonly reason: string;
}

/**
 * A reason, a list of Ajv errors, or the failure of a property or item. Most failures are discarded, as in `anyOf`, so
 * they are formatted only at the end.
 */
export type Failure = string | readonly ErrorObject[] | { readonly key: string; readonly failure: Failure };

/** Returns undefined if the value is valid. */
export type Check = (value: unknown) => Failure | undefined;

/** Parameters that Ajv's messages leave out. */
const DETAILS = ['additionalProperty', 'propertyName', 'allowedValues'];

/** Formats a failure. The last error is the outermost, and up to `causes` underlying errors are included. */
export function violationOf(failure: Failure, causes = 3): Violation {
  if (typeof failure === 'string') return { pointer: '', reason: failure };
  if ('key' in failure) return inside(below('', failure.key), violationOf(failure.failure, causes));
  const errors = failure.filter(({ keyword }) => keyword !== 'if');
  const last = errors.pop();
  if (last === undefined) return { pointer: '', reason: 'is not allowed' };
  const { pointer, reason } = describe(last, causes);
  const others = errors.slice(0, causes).map((error) => {
    const cause = describe(error, 0);
    return cause.pointer === pointer ? cause.reason : `"${shorten(cause.pointer, 64)}" ${cause.reason}`;
  });
  return { pointer, reason: shorten([reason, others.join(', or ')].filter(Boolean).join(': '), 512) };
}

function describe({ instancePath, keyword, message, params }: ErrorObject, causes: number): Violation {
  if (params['failure'] !== undefined) return inside(instancePath, violationOf(params['failure'], causes));
  const reason = keyword === 'false schema' || message === undefined ? 'is not allowed' : message;
  const detail = DETAILS.find((name) => params[name] !== undefined);
  return { pointer: instancePath, reason: detail === undefined ? reason : withDetail(reason, params[detail]) };
}

function inside(outer: string, { pointer, reason }: Violation): Violation {
  return { pointer: outer + pointer, reason };
}

export function withDetail(reason: string, detail: unknown): string {
  return `${reason}: ${shorten(JSON.stringify(detail), 64)}`;
}
