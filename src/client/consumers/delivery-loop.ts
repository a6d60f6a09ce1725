import { invalidArgument, LIMITS } from '../../base/index.ts';
import { linkSignals } from '../connection/signals.ts';
import type { Delivery } from './delivery.ts';
import type { WorkerOptions } from './worker.ts';

export interface LoopOptions {
  /**
   * The number of additional events to buffer. A buffered event's timeout does not run, and waiting does not count as
   * an attempt. An iteration that takes over 500 ms returns them to other workers. Up to 999, and ignored under a rate
   * limit, priorities or fairness. Default: 1.
   */
  readonly prefetch?: number | undefined;
  /** Aborting this signal ends the loop when the next event is requested. */
  readonly signal?: AbortSignal | undefined;
  /** How long the current iteration may continue after a stop. It works as in `run()`. */
  readonly stopTimeoutMs?: number | undefined;
  /** How long one iteration may take. It works as in `run()`. */
  readonly maxRunMs?: number | undefined;
  /** Identifies this consumer to operators, as in `run()`. */
  readonly consumerName?: string | undefined;
}

type Run<Out, In> = (options: Omit<WorkerOptions<Out, In>, 'onFailure'>) => Promise<void>;

/** A delivery that the loop is handling. */
interface Turn<Out, In> {
  readonly delivery: Delivery<Out, In>;
  readonly done: () => void;
  readonly failed: (reason: unknown) => void;
}

/**
 * Runs a worker with one slot, whose handler is the body of a loop. Requesting the next event completes the handler.
 * Leaving the loop fails an unsettled delivery, because `break`, `return` and `throw` look the same from here.
 */
export function deliveryLoop<Out, In>(
  run: Run<Out, In>,
  options: LoopOptions,
): AsyncGenerator<Delivery<Out, In>, void, undefined> {
  const stop = new AbortController();
  const loop = yieldDeliveries(run, options, stop);
  const leave = loop.return.bind(loop);
  // Override `return`, because a generator that is waiting for an event would handle it only after that event arrives.
  return Object.assign(loop, {
    return: () => {
      stop.abort();
      return leave();
    },
  });
}

async function* yieldDeliveries<Out, In>(
  run: Run<Out, In>,
  { prefetch = 1, signal: ending, stopTimeoutMs, maxRunMs, consumerName }: LoopOptions,
  stop: AbortController,
): AsyncGenerator<Delivery<Out, In>, void, undefined> {
  if (!Number.isSafeInteger(prefetch) || prefetch < 0 || prefetch >= LIMITS.groupMemberEvents)
    throw invalidArgument(`prefetch: ${prefetch} is not a number from 0 to ${LIMITS.groupMemberEvents - 1}`);
  const { signal, release } = linkSignals([ending, stop.signal]);
  let next = Promise.withResolvers<Turn<Out, In> | undefined>();
  const handler = (delivery: Delivery<Out, In>): Promise<void> =>
    new Promise((done, failed) => {
      next.resolve({ delivery, done, failed });
      next = Promise.withResolvers();
    });
  const running = run({
    handler,
    concurrency: 1,
    prefetch,
    signal,
    stopTimeoutMs,
    maxRunMs,
    consumerName,
  });
  const end = (): void => next.resolve(undefined);
  void running.then(end, end);
  try {
    for (let turn = await next.promise; turn !== undefined; turn = await next.promise) {
      let isDone = false;
      try {
        yield turn.delivery;
        isDone = true;
      } finally {
        if (isDone || turn.delivery.isSettled) turn.done();
        else turn.failed(new Error('the loop ended before the event was acknowledged'));
      }
    }
  } finally {
    stop.abort();
    release();
    await running;
  }
}
