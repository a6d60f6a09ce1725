import { invalidArgument, LIMITS } from '../../base/index.js';
import { linkSignals } from '../connection/signals.js';
import type { Delivery } from './delivery.js';

export interface LoopOptions {
  /** The number of additional events to buffer. Their acknowledgement timeout runs while they wait. Default: 1. */
  readonly prefetch?: number | undefined;
  /** Ends the loop when it requests the next event. */
  readonly signal?: AbortSignal | undefined;
}

type Run<Out, In> = (
  handler: (delivery: Delivery<Out, In>) => Promise<void>,
  options: { readonly concurrency: number; readonly signal: AbortSignal; readonly onFailure: () => void },
) => Promise<void>;

/**
 * The events of a member, one by one. To ask for the next one is to be done with the one before; to leave the loop is
 * not: `break`, `return` and `throw` look the same from here.
 */
export function deliveryLoop<Out, In>(
  run: Run<Out, In>,
  options: LoopOptions,
): AsyncGenerator<Delivery<Out, In>, void, undefined> {
  const stop = new AbortController();
  const loop = handOut(run, options, stop);
  const leave = loop.return.bind(loop);
  // A generator that waits for an event hears of its end only behind that.
  return Object.assign(loop, {
    return: () => {
      stop.abort();
      return leave();
    },
  });
}

async function* handOut<Out, In>(
  run: Run<Out, In>,
  { prefetch = 1, signal: ending }: LoopOptions,
  stop: AbortController,
): AsyncGenerator<Delivery<Out, In>, void, undefined> {
  if (!Number.isSafeInteger(prefetch) || prefetch < 0 || prefetch >= LIMITS.groupMemberEvents)
    throw invalidArgument(`prefetch: ${prefetch} is not a number from 0 to ${LIMITS.groupMemberEvents - 1}`);
  const { signal, release } = linkSignals([ending, stop.signal]);
  const turns = new Turns<Out, In>();
  signal.addEventListener('abort', () => turns.end());
  const running = run((delivery) => turns.add(delivery), {
    concurrency: 1 + prefetch,
    signal,
    // Whoever leaves the loop knows why.
    onFailure: () => undefined,
  }).finally(() => turns.end());
  // It is awaited when the loop ends.
  running.catch(() => undefined);
  try {
    for (let turn = await turns.next(); turn !== undefined; turn = await turns.next()) {
      let isDone = false;
      try {
        yield turn.delivery;
        isDone = true;
      } finally {
        if (isDone) turn.done();
        else turn.failed(new Error('the loop was left'));
      }
    }
  } finally {
    stop.abort();
    release();
    await running;
  }
}

/** An event that `run` has given to its handler, which the loop stands for. */
interface Turn<Out, In> {
  readonly delivery: Delivery<Out, In>;
  readonly done: () => void;
  readonly failed: (reason: unknown) => void;
}

/** Events that wait for the loop. */
class Turns<Out, In> {
  private readonly waiting: Turn<Out, In>[] = [];
  private isOver = false;
  private wake = (): void => undefined;

  /** Settles as the loop leaves the event. */
  add(delivery: Delivery<Out, In>): Promise<void> {
    if (this.isOver) return giveBack(delivery);
    return new Promise((done, failed) => {
      this.waiting.push({ delivery, done, failed });
      this.wake();
    });
  }

  /** Undefined where no more come. */
  async next(): Promise<Turn<Out, In> | undefined> {
    while (this.waiting.length === 0 && !this.isOver)
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    return this.waiting.shift();
  }

  end(): void {
    this.isOver = true;
    for (const { delivery, done } of this.waiting.splice(0)) void giveBack(delivery).then(done);
    this.wake();
  }
}

/** Nobody has looked at it: another member may have it at once. */
async function giveBack(delivery: Delivery<unknown, never>): Promise<void> {
  // Where it is not with this member any more, it comes again anyway.
  await delivery.retry({ afterMs: 1 }).catch(() => undefined);
}
