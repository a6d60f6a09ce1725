import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.ts';
import { onAbort, throwIfAborted } from './signals.ts';

/** A call that has waited for this part of its timeout is not worth an attempt. */
const EXPIRED = 0.9;

interface CallQueue {
  running: number;
  readonly waiting: Set<() => void>;
  /** When a node last gave a final answer to one of the calls. */
  answeredMs: number;
  /** Why a call has failed since then. */
  failure: FlotillaError | undefined;
}

export interface QueuedCall {
  /** Calls with different keys do not wait for each other. */
  readonly key: string;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/**
 * Limits the concurrent calls that each need a gRPC stream. Otherwise they would wait in the transport, where their
 * timeouts run and their outcomes become unknown. Here, a timeout runs only while no call ahead is answered.
 */
export class CallQueues {
  private readonly queues = new Map<string, CallQueue>();

  /** `call` receives the time from which its timeout counts, if it has waited. */
  async run<Result>(terms: QueuedCall, call: (startMs?: number) => Promise<Result>): Promise<Result> {
    const { key, timeoutMs, signal } = terms;
    const queue = this.queues.get(key) ?? { running: 0, waiting: new Set(), answeredMs: 0, failure: undefined };
    this.queues.set(key, queue);
    let startMs: number | undefined;
    if (queue.running < LIMITS.clientUnaryCalls) queue.running++;
    else startMs = await turnIn(queue, signal);
    try {
      const { failure } = queue;
      if (failure !== undefined && startMs !== undefined && performance.now() - startMs >= EXPIRED * timeoutMs)
        throw failure.uncertain ? notSent(failure) : failure;
      return await recorded(queue, call(startMs));
    } finally {
      const [next] = queue.waiting;
      if (next !== undefined) next();
      else if (--queue.running === 0) this.queues.delete(key);
    }
  }
}

/** Resolves when an ended call has handed over its slot. */
async function turnIn(queue: CallQueue, signal: AbortSignal | undefined): Promise<number> {
  const { waiting } = queue;
  if (waiting.size >= LIMITS.sessionBacklogCalls)
    throw new FlotillaError('TOO_MANY_REQUESTS', 'too many calls are waiting; await some before starting more');
  const queuedMs = performance.now();
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const start = (): void => resolve(waiting.delete(start));
  waiting.add(start);
  const release = onAbort([signal], () => {
    waiting.delete(start);
    resolve(false);
  });
  const hasSlot = await promise;
  release();
  if (!hasSlot) throwIfAborted(signal);
  return Math.max(queuedMs, queue.answeredMs);
}

async function recorded<Result>(queue: CallQueue, call: Promise<Result>): Promise<Result> {
  const answered = (): void => void Object.assign(queue, { answeredMs: performance.now(), failure: undefined });
  try {
    const result = await call;
    answered();
    return result;
  } catch (error) {
    const failure = toFlotillaError(error);
    if (failure.retryable || failure.uncertain) queue.failure = failure;
    else if (failure.code !== 'CANCELLED') answered();
    throw error;
  }
}

function notSent(cause: FlotillaError): FlotillaError {
  const message = 'the call was not sent, because the calls ahead of it got no answer in time; try again';
  return new FlotillaError('TOO_MANY_REQUESTS', message, { cause });
}
