/**
 * Replaces this process's timers and clocks with ones that skip to the next timer whenever nothing else can run. Nodes
 * and clients keep their real timeouts, waiting costs nothing, and a busy machine cannot cause a missed deadline.
 */

import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import TinyQueue from 'tinyqueue';

/** Turns of the event loop and readings of the clock take time, so that a loop that waits for the clock ends. */
const TURN_MS = 0.02;
const READING_MS = 0.001;
/** Tasks per iteration of the real event loop, which costs a system call. */
const TASKS_AT_ONCE = 64;
const ORIGIN_MS = Date.UTC(2026, 0, 1);

type Callback = (...args: unknown[]) => void;

const realImmediate = setImmediate;
const tasks = new TinyQueue<Task>([], (one, other) => one.dueMs - other.dueMs || one.order - other.order);
let nowMs = 0;
let created = 0;

class Task {
  readonly order = created++;
  dueMs: number;
  /** Undefined once it is cancelled. */
  run: (() => void) | undefined;

  constructor(delayMs: number, run: () => void) {
    this.dueMs = nowMs + delayMs;
    this.run = run;
    tasks.push(this);
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

/** Call it before loading code that keeps a reference to a timer function. Time stands until {@link startTime}. */
export function replaceTimers(): void {
  Date.now = () => ORIGIN_MS + Math.floor(nowMs);
  performance.now = () => {
    nowMs += READING_MS;
    return nowMs;
  };
  // The real event loop is never idle here, which would make every node report that it is busy.
  performance.eventLoopUtilization = () => ({ idle: 0, active: 0, utilization: 0 });
  process.cpuUsage = () => ({ user: 0, system: 0 });
  Object.assign(globalThis, {
    setImmediate: (run: Callback, ...args: unknown[]) => new Task(TURN_MS, () => run(...args)),
    setTimeout: (run: Callback, ms: number, ...args: unknown[]) => new Task(delayOf(ms), () => run(...args)),
    setInterval: repeat,
    clearImmediate: cancel,
    clearTimeout: cancel,
    clearInterval: cancel,
  });
  Object.assign(timers, {
    setImmediate: (value: unknown, options = {}) => wait(TURN_MS, value, options),
    setTimeout: (ms: number, value: unknown, options = {}) => wait(delayOf(ms), value, options),
  });
  syncBuiltinESMExports();
  AbortSignal.timeout = (ms) => {
    const controller = new AbortController();
    setTimeout(() => controller.abort(new DOMException('the operation timed out', 'TimeoutError')), ms);
    return controller.signal;
  };
}

/** Runs timers until the process exits. */
export function startTime(): void {
  for (let lane = 0; lane < TASKS_AT_ONCE; lane++) realImmediate(runNext);
}

/** Each task has its own callback, so that its promises settle before the next one runs. */
function runNext(): void {
  realImmediate(runNext);
  let task = tasks.pop();
  while (task !== undefined && task.run === undefined) task = tasks.pop();
  nowMs = Math.max(nowMs, task?.dueMs ?? 0);
  task?.run?.();
}

function delayOf(ms: number): number {
  return ms >= 1 && ms < 2 ** 31 ? ms : 1;
}

function cancel(task: Task | undefined | null): void {
  if (task) task.run = undefined;
}

function repeat(run: Callback, ms: number, ...args: unknown[]): Task {
  const task = new Task(delayOf(ms), () => {
    task.dueMs = nowMs + delayOf(ms);
    tasks.push(task);
    run(...args);
  });
  return task;
}

function wait(ms: number, value: unknown, { signal }: { signal?: AbortSignal }): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const task = new Task(ms, () => {
      signal?.removeEventListener('abort', abort);
      resolve(value);
    });
    const abort = (): void => {
      cancel(task);
      const error = new Error('the operation was aborted', { cause: signal?.reason });
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }));
    };
    if (signal?.aborted) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  });
}
