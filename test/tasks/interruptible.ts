/** Workers that a test can interrupt before and after each of their calls to the cluster. */
import { AsyncLocalStorage } from 'node:async_hooks';

/** One delivery of a job in a worker. */
export class Attempt {
  /** The namespace of the job's run. */
  readonly namespace: string;
  readonly jobId: string;
  /** The id of its last `began`. */
  claimId = '';
  /** True once the node has taken the job away. The attempt does not notice that. */
  isZombie = false;
  readonly lost = Promise.withResolvers<void>();
  private paused: PromiseWithResolvers<void> | undefined;
  private arrived: (() => void) | undefined;
  private hasEnded = false;

  constructor({ namespace, id }) {
    this.namespace = namespace;
    this.jobId = id;
  }

  /** Like a process that stops until its lease has ended. If nobody resumes it, it was killed. */
  pause(): void {
    this.isZombie = true;
    this.paused ??= Promise.withResolvers();
    this.lost.resolve();
  }

  /** Resolves once the attempt has finished its next call, or has ended. */
  async resume(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.arrived = resolve;
    this.paused?.resolve();
    this.paused = undefined;
    if (!this.hasEnded) await promise;
  }

  async pass(isAfterCall: boolean): Promise<void> {
    if (isAfterCall || this.paused !== undefined) this.arrived?.();
    await this.paused?.promise;
  }

  end(): void {
    this.hasEnded = true;
    this.arrived?.();
  }
}

export const currentAttempt = new AsyncLocalStorage<Attempt>();

/**
 * Makes the task workers of a client call `interfere` around each read and write of a job. The point names a write by
 * its first event, as in `before began` or `after wait`. The other calls are `read`, `job`, `postpone` and
 * `cancelScheduled`. A call is delayed until the promise of `interfere` has resolved.
 */
export function interruptible(client, interfere: (attempt: Attempt, point: string) => unknown) {
  const around = async (name: string, call) => {
    const attempt = currentAttempt.getStore();
    if (attempt === undefined) return await call();
    await currentAttempt.exit(() => interfere(attempt, `before ${name}`));
    await attempt.pass(false);
    try {
      return await call(attempt);
    } finally {
      await attempt.pass(true);
      await currentAttempt.exit(() => interfere(attempt, `after ${name}`));
      await attempt.pass(false);
    }
  };
  const [append, readBatches, group] = ['append', 'readBatches', 'group'].map((name) => client[name].bind(client));
  const intercept = (target, name: string) => {
    const call = target[name].bind(target);
    target[name] = (...args) => around(name, () => call(...args));
  };
  intercept(client, 'cancelScheduled');
  client.append = (events, options) =>
    around(events[0].type, async (attempt) => {
      const receipt = await append(events, options);
      if (attempt !== undefined && events[0].type === 'began') attempt.claimId = receipt.id;
      return receipt;
    });
  client.readBatches = async function* (options) {
    yield* await around('read', () => Array.fromAsync(readBatches(options)));
  };
  client.group = (...names) => {
    const consumerGroup = group(...names);
    intercept(consumerGroup, 'job');
    const run = consumerGroup.runUntimed.bind(consumerGroup);
    const wrap = (handler) => (delivery) => handle(handler, delivery, around);
    consumerGroup.runUntimed = (untimed, options) => run((control) => wrap(untimed(control)), options);
    return consumerGroup;
  };
  return client;
}

/** A worker learns of messages early from a tail, but must be correct without it. */
export function withoutTail(client) {
  client.tail = () => {
    throw new Error('the tail is disconnected');
  };
  return client;
}

async function handle(handler, delivery, around): Promise<void> {
  const attempt = new Attempt(delivery.event);
  const noticed = new AbortController();
  delivery.signal.addEventListener('abort', () => attempt.isZombie || noticed.abort(delivery.signal.reason));
  const seen = {
    event: delivery.event,
    attempt: delivery.attempt,
    signal: noticed.signal,
    respond: (events, options) => around(events[0].type, () => delivery.respond(events, options)),
    postpone: (options) => around('postpone', () => delivery.postpone(options)),
  };
  const handled = currentAttempt.run(attempt, () => handler(seen)).finally(() => attempt.end());
  await Promise.race([handled, attempt.lost.promise]);
  if (attempt.isZombie && !delivery.isSettled) await delivery.retry({ afterMs: 1 });
}
