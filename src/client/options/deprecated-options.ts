import { FlotillaError, invalidArgument } from '../../base/index.js';
import type { NewEvent } from '../../event/index.js';
import { checkOptions } from './arguments.js';

/**
 * Events that are resent after an attempt with an unknown outcome.
 *
 * @deprecated Retries are deduplicated and need no handling.
 */
export interface Retry {
  readonly events: number;
  readonly cause: FlotillaError;
}

export interface DeprecatedClientOptions {
  /**
   * Whether `produce` and `append` resend events after an attempt with an unknown outcome (`retry`, the default) or
   * reject with OUTCOME_UNKNOWN (`fail`). Producers from `openProducer` always retry.
   *
   * @deprecated Retries are deduplicated, so the default is safe.
   */
  readonly onUnknown?: 'retry' | 'fail' | undefined;
  /**
   * Called when `produce` or `append` resends events after an attempt with an unknown outcome.
   *
   * @deprecated Retries are deduplicated and need no handling.
   */
  readonly onRetry?: ((retry: Retry) => void) | undefined;
  /**
   * Rejects an event with more data than this before sending it.
   *
   * @deprecated Nodes enforce their own `--max-event-bytes`.
   */
  readonly maxEventBytes?: number | undefined;
}

/** Validates and copies the deprecated options. Throws INVALID_ARGUMENT. */
export function deprecatedOptionsOf(options: DeprecatedClientOptions): DeprecatedClientOptions {
  const onUnknown = options.onUnknown ?? 'retry';
  const onRetry = options.onRetry ?? undefined;
  const maxEventBytes = options.maxEventBytes ?? undefined;
  checkOptions({ onRetry }, { onRetry: 'function' });
  if (onUnknown !== 'retry' && onUnknown !== 'fail')
    throw invalidArgument(`onUnknown: expected "retry" or "fail", got ${String(onUnknown)}`);
  if (maxEventBytes !== undefined && !(Number.isSafeInteger(maxEventBytes) && maxEventBytes > 0))
    throw invalidArgument(`maxEventBytes: ${String(maxEventBytes)} is not a whole number above 0`);
  return { onUnknown, onRetry, maxEventBytes };
}

/** Throws MESSAGE_TOO_LARGE if an event exceeds `maxEventBytes`. */
export function checkMaxEventBytes(events: readonly NewEvent[], maxEventBytes: number | undefined): void {
  if (maxEventBytes === undefined) return;
  const position = events.findIndex(({ data }) => data.byteLength > maxEventBytes);
  if (position === -1) return;
  const field = events.length === 1 ? 'event' : `events[${position}]`;
  throw new FlotillaError(
    'MESSAGE_TOO_LARGE',
    `${field}.data: ${events[position]?.data.byteLength} bytes exceed the client's maxEventBytes of ${maxEventBytes}`,
  );
}
