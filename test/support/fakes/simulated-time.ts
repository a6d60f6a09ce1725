import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { seededRandom } from '../../../src/base/index.ts';
import { ManualClock } from './manual-clock.ts';

const START_MS = 1_000_000;

/**
 * Runs `body` with the whole process on a simulated clock and seeded random numbers. Computing takes no time: the
 * clock advances only while nothing else can run. Unlike `advanceTime`, this includes heartbeats and clients' timers.
 *
 * Modules may remember a simulated time afterwards, so use it in a long test, which does not share its process.
 */
export async function inSimulatedTime<Result>(seed: number, body: () => Promise<Result>): Promise<Result> {
  const clock = new ManualClock();
  clock.stall(START_MS);
  const random = seededRandom(seed);
  const randomize = (array) =>
    Object.assign(
      array,
      array.map(() => random() * 2 ** 32),
    );
  const after =
    (isRepeated: boolean) =>
    (run, delayMs, ...args) =>
      new SimulatedTimeout(clock, () => run(...args), delayMs, isRepeated);
  const clear = (timeout): void => void timeout?.close();
  const restores = [
    replace(globalThis, {
      setTimeout: after(false),
      setInterval: after(true),
      clearTimeout: clear,
      clearInterval: clear,
    }),
    replace(timers, { setTimeout: sleep }),
    replace(AbortSignal, { timeout: abortAfter }),
    replace(performance, {
      now: () => clock.nowMs(),
      eventLoopUtilization: () => ({ idle: 1, active: 0, utilization: 0 }),
    }),
    replace(process, { cpuUsage: () => ({ user: 0, system: 0 }) }),
    replace(process.hrtime, { bigint: () => BigInt(clock.nowMs()) * 1_000_000n }),
    replace(Date, { now: () => clock.utcMs() }),
    replace(Math, { random }),
    replace(crypto.webcrypto, { getRandomValues: randomize }),
    replace(crypto, {
      randomBytes: (bytes) => randomize(Buffer.alloc(bytes)),
      randomInt: (one, other = 0) => Math.min(one, other) + Math.floor(random() * Math.abs(other - one)),
    }),
  ];
  try {
    let isRunning = true;
    const result = body();
    void Promise.allSettled([result]).then(() => {
      isRunning = false;
    });
    for (await idle(); isRunning; await idle()) clock.runNext();
    return await result;
  } finally {
    for (const restore of restores) restore();
  }
}

/** File requests count as work, because they load modules. */
async function idle(): Promise<void> {
  do await timers.setImmediate();
  while (process.getActiveResourcesInfo().some((type) => /^(Immediate|FSReq|CloseReq)/.test(type)));
}

/** Returns a function that undoes it. The mocks of `node:test` would record a stack trace for every call. */
function replace(target: object, members: object): () => void {
  const original = Object.fromEntries(Object.keys(members).map((name) => [name, target[name]]));
  Object.assign(target, members);
  syncBuiltinESMExports();
  return () => void replace(target, original);
}

function sleep<Value>(delayMs: number, value: Value, { signal }: { signal?: AbortSignal } = {}): Promise<Value> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(new DOMException('the wait was aborted', 'AbortError'));
    if (signal?.aborted) abort();
    signal?.addEventListener('abort', abort);
    setTimeout(() => {
      signal?.removeEventListener('abort', abort);
      resolve(value);
    }, delayMs);
  });
}

function abortAfter(delayMs: number): AbortSignal {
  const controller = new AbortController();
  setTimeout(() => controller.abort(new DOMException('the time is up', 'TimeoutError')), delayMs);
  return controller.signal;
}

class SimulatedTimeout {
  /** Undefined once it is cleared. */
  private arm: (() => { cancel(): void }) | undefined;
  private timer: { cancel(): void } | undefined;

  constructor(clock: ManualClock, run: () => void, delayMs: number, isRepeated: boolean) {
    this.arm = () =>
      clock.after(delayMs >= 1 ? Math.trunc(delayMs) : 1, () => {
        if (isRepeated) this.refresh();
        run();
      });
    this.refresh();
  }

  refresh(): this {
    this.timer?.cancel();
    this.timer = this.arm?.();
    return this;
  }

  close(): void {
    this.timer?.cancel();
    this.arm = undefined;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}
