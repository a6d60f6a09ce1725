import { FlotillaError, toFlotillaError } from '../../base/index.js';
import type { ReadAttempt, Responses } from './read-transports.js';
import { type ClientContext, type RetryOverride, RetryState } from './retry-state.js';

/**
 * The timeout for a read's first response, as a multiple of the usual response timeout. The node may be waiting for a
 * new leader, which is elected within 1.25 election timeouts. If one node has used up this time, the next node gets
 * only the usual timeout, because the election is over by then.
 */
const FIRST_RESPONSE_TIMEOUT_FACTOR = 1.65;

/** A read that survives reconnects. It tracks its position and requests only the remainder. */
export interface ResumableRead<Response, Item> {
  /** Whether there is nothing more to read. */
  readonly complete: boolean;
  /** Requests the remainder of the read. */
  open(attempt: ReadAttempt): Responses<Response>;
  /** Aborts the read with CANCELLED. */
  readonly signal: AbortSignal | undefined;
  /**
   * Processes a response. Returns undefined if there is nothing to yield. Throws if the node cannot continue from the
   * current position.
   */
  take(response: Response, address: string): Item | undefined;
  /** Called when the node ends the stream without an error. */
  ended?(): void;
  /** Returns how to retry, or `at once` to retry immediately because the request has changed. */
  afterFailure?(failure: FlotillaError): RetryOverride | 'at once';
  /** Called when the read is about to reconnect after `cause`. */
  readonly onReconnect?: ((cause: FlotillaError) => void) | undefined;
}

/** Wraps an error thrown by an application callback, so that it is rethrown unchanged instead of causing a retry. */
export class CallbackFailure {
  readonly cause: unknown;

  constructor(cause: unknown) {
    this.cause = cause;
  }
}

/**
 * Runs a streaming read, failing over from node to node. The read is pull-based: if the caller stops iterating, flow
 * control pauses the node. Throws CANCELLED if the client is closed, or the read's signal or `stop` is aborted.
 */
export async function* resumableRead<Response, Item>(
  context: ClientContext,
  begin: () => ResumableRead<Response, Item>,
  stop?: AbortSignal,
): AsyncGenerator<Item, void, undefined> {
  const read = begin();
  const signals = [read.signal, stop];
  const retry = new RetryState(context, { isRead: true, signal: read.signal, stop });
  /** The node that just timed out after the extended wait for an election. */
  let waitedAt: string | undefined;
  while (!read.complete) {
    retry.throwIfStopped();
    const { address } = retry;
    const beginTimeoutMs = retry.attemptTimeoutMs(
      waitedAt !== undefined && waitedAt !== address ? 1 : FIRST_RESPONSE_TIMEOUT_FACTOR,
    );
    const responses = read.open({
      context,
      address,
      connectTimeoutMs: retry.attemptTimeoutMs(),
      beginTimeoutMs,
      signals,
    });
    let isAccepted = false;
    let failure: FlotillaError | undefined;
    try {
      for (let response = await responses.next(); response !== undefined; response = await responses.next()) {
        const item = read.take(response, address);
        if (!isAccepted) retry.recordResponse();
        isAccepted = true;
        if (item !== undefined) {
          yield item;
          // Record progress after the yield, so that time spent in the application does not count against the timeout.
          retry.progress();
        }
        retry.throwIfStopped();
        if (read.complete) return;
      }
      read.ended?.();
    } catch (error) {
      if (error instanceof CallbackFailure) throw error.cause;
      failure = toFlotillaError(error);
    } finally {
      responses.close();
    }
    if (read.complete) return;
    failure ??= new FlotillaError('UNREACHABLE', `${address} ended the read`);
    waitedAt = waitedAt === undefined && failure.code === 'DEADLINE_EXCEEDED' ? address : undefined;
    const override = read.afterFailure?.(failure);
    if (override === 'at once') continue;
    await retry.failed(failure, override);
    read.onReconnect?.(failure);
  }
}

/** Passes each item of a read to `take`, which can return false to stop. An error that it throws ends the read. */
export async function readEach<Response, Item>(
  context: ClientContext,
  read: ResumableRead<Response, Item>,
  take: (item: Item) => unknown,
): Promise<void> {
  for await (const item of resumableRead(context, () => read)) if (take(item) === false) return;
}
