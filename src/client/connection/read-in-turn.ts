import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { type MethodNames, type RequestOf, type ResponseOf, RpcClient, type RpcService } from '../../rpc/index.js';
import { Attempts, type ClientContext, type Leniency } from './attempts.js';
import { keepLearning } from './learned-members.js';
import { linkSignals } from './signals.js';

/** A read may have nothing to tell for long: that its node is paused, or not connected any more, shows only so. */
const KEEPALIVE = {
  keepaliveTimeMs: LIMITS.clientReadKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientReadKeepaliveTimeoutMs,
} as const;

/**
 * So many times as long as other answers the begin of a read may take: its node may wait for the next leader, which is
 * elected within 1.25 election time-outs. Where a node has had that time in vain, the next one need not: a leader is
 * elected by then.
 */
const BEGINS_WITHIN = 1.65;

/** What is read over as many connections as it takes. It knows how far it has come, and asks for what is left. */
export interface ResumableRead<Service extends RpcService, Name extends MethodNames<Service, false, true>, Item> {
  readonly service: Service;
  readonly method: Name;
  /** The first response comes at once; else only the headers do. Where they don't, another node is asked. */
  readonly beginsAtOnce?: boolean;
  /** There is nothing more to read. */
  readonly complete: boolean;
  /** Asks for what is still to come. */
  request(): RequestOf<Service, Name>;
  /** Ends the read with CANCELLED. */
  readonly signal: AbortSignal | undefined;
  /** Undefined where there is nothing to hand out. Throws where the node can't go on from here. */
  take(response: ResponseOf<Service, Name>, address: string): Item | undefined;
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
export async function* readInTurn<Service extends RpcService, Name extends MethodNames<Service, false, true>, Item>(
  context: ClientContext,
  begin: () => ResumableRead<Service, Name, Item>,
  stop?: AbortSignal,
): AsyncGenerator<Item, void, undefined> {
  const read = begin();
  const { signal, release } = linkSignals([context.closing, read.signal, stop]);
  try {
    const attempts = new Attempts(context, { isRead: true, signal });
    /** The node that has just had the time for an election. */
    let waitedAt: string | undefined;
    while (!read.complete) {
      attempts.throwIfStopped();
      const client = new RpcClient(read.service, attempts.address, { ...KEEPALIVE, cluster: context.cluster });
      const call = client.serverStream(read.method, read.request(), { signal });
      keepLearning(context, client, call);
      let isLetIn = false;
      let failure: FlotillaError;
      let overdue: NodeJS.Timeout | undefined;
      let hasBegun = false;
      const begun = (): void => {
        hasBegun = true;
        clearTimeout(overdue);
      };
      if (read.beginsAtOnce !== true) call.onHeaders(begun);
      try {
        await connected(client, call, attempts.overdueMs());
        const times = waitedAt !== undefined && waitedAt !== client.address ? 1 : BEGINS_WITHIN;
        if (!hasBegun) overdue = cancelIn(attempts.overdueMs(times), call, client.address);
        for await (const response of call) {
          if (!hasBegun) begun();
          const item = read.take(response, client.address);
          if (!isLetIn) attempts.contact();
          isLetIn = true;
          if (item !== undefined) {
            yield item;
            // Only now: the time that the application takes is not the node's.
            attempts.progress();
            attempts.throwIfStopped();
          }
          if (read.complete) return;
        }
        read.ended?.();
        failure = new FlotillaError('UNREACHABLE', `${client.address} ended the read`);
      } catch (error) {
        if (error instanceof CallbackFailure) throw error.cause;
        failure = toFlotillaError(error);
      } finally {
        clearTimeout(overdue);
        call.cancel();
        client.close();
      }
      if (read.complete) return;
      waitedAt = waitedAt === undefined && failure.code === 'DEADLINE_EXCEEDED' ? client.address : undefined;
      const leniency = read.afterFailure?.(failure);
      if (leniency === 'at once') continue;
      await attempts.failed(failure, leniency);
      read.onReconnect?.(failure);
    }
  } finally {
    release();
  }
}

/**
 * Resolves when the connection of a call stands. Rejects with the call's own failure, which comes at once where nothing
 * listens there, or with UNREACHABLE when an attempt takes too long.
 */
export async function connected(
  client: { waitForReady(timeoutMs: number): Promise<void> },
  call: { readonly ended: Promise<FlotillaError | undefined> },
  timeoutMs: number,
): Promise<void> {
  const failed = call.ended.then((error) => {
    if (error !== undefined) throw error;
  });
  const ready = client.waitForReady(timeoutMs);
  // Whichever loses the race may reject later: that is no news any more.
  failed.catch(() => undefined);
  ready.catch(() => undefined);
  await Promise.race([failed, ready]);
}

/** Gives a call up whose node has taken it, and says nothing. */
function cancelIn(timeoutMs: number, call: { cancel(failure: FlotillaError): void }, address: string): NodeJS.Timeout {
  const silent = new FlotillaError('DEADLINE_EXCEEDED', `${address} has not answered within ${timeoutMs} ms`);
  return setTimeout(() => call.cancel(silent), timeoutMs);
}
