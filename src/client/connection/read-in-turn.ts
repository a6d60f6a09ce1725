import { FlotillaError, toFlotillaError } from '../../base/index.js';
import { Attempts, type ClientContext, type Leniency } from './attempts.js';
import type { ReadAttempt, Responses } from './read-transports.js';

/**
 * So many times as long as other answers the begin of a read may take: its node may wait for the next leader, which is
 * elected within 1.25 election time-outs. Where a node has had that time in vain, the next one need not: a leader is
 * elected by then.
 */
const BEGINS_WITHIN = 1.65;

/** What is read over as many connections as it takes. It knows how far it has come, and asks for what is left. */
export interface ResumableRead<Response, Item> {
  /** There is nothing more to read. */
  readonly complete: boolean;
  /** Asks for what is still to come. */
  open(attempt: ReadAttempt): Responses<Response>;
  /** Ends the read with CANCELLED. */
  readonly signal: AbortSignal | undefined;
  /** Undefined where there is nothing to hand out. Throws where the node can't go on from here. */
  take(response: Response, address: string): Item | undefined;
  /** The node has ended the stream by itself. */
  ended?(): void;
  /** `at once`: it asks for something else now. */
  afterFailure?(failure: FlotillaError): Leniency | 'at once';
  /** It goes on elsewhere after this failure. */
  readonly onReconnect?: ((cause: FlotillaError) => void) | undefined;
}

/** What a callback of the application threw: no failure of the read, so it goes to the application as it is. */
export class CallbackFailure {
  readonly cause: unknown;

  constructor(cause: unknown) {
    this.cause = cause;
  }
}

/**
 * Reads a stream at one node after another. The caller's pull is what drives it: when it stops, flow control stops the
 * node. Ends with CANCELLED when the client is closed, or the read's signal or `stop` is aborted.
 */
export async function* readInTurn<Response, Item>(
  context: ClientContext,
  begin: () => ResumableRead<Response, Item>,
  stop?: AbortSignal,
): AsyncGenerator<Item, void, undefined> {
  const read = begin();
  const signals = [read.signal, stop];
  const attempts = new Attempts(context, { isRead: true, signal: read.signal, stop });
  /** The node that has just had the time for an election. */
  let waitedAt: string | undefined;
  while (!read.complete) {
    attempts.throwIfStopped();
    const { address } = attempts;
    const beginTimeoutMs = attempts.overdueMs(waitedAt !== undefined && waitedAt !== address ? 1 : BEGINS_WITHIN);
    const responses = read.open({ context, address, connectTimeoutMs: attempts.overdueMs(), beginTimeoutMs, signals });
    let isAccepted = false;
    let failure: FlotillaError | undefined;
    try {
      for (let response = await responses.next(); response !== undefined; response = await responses.next()) {
        const item = read.take(response, address);
        if (!isAccepted) attempts.contact();
        isAccepted = true;
        if (item !== undefined) {
          yield item;
          // Only now: the time that the application takes is not the node's.
          attempts.progress();
        }
        attempts.throwIfStopped();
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
    const leniency = read.afterFailure?.(failure);
    if (leniency === 'at once') continue;
    await attempts.failed(failure, leniency);
    read.onReconnect?.(failure);
  }
}
