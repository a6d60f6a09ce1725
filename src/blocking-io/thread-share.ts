/** The size of libuv's pool. libuv reads the variable once, when the pool is first used. */
export const POOL_THREADS: number = Number.parseInt(process.env['UV_THREADPOOL_SIZE'] ?? '', 10) || 4;

/** A call's age is counted in ticks, so that a paused process adds only one. */
const TICK_MS = 1000;
const FAILING_TARGETS_MAX = 4096;

export interface ThreadShareOptions {
  readonly threads: number;
  /** A call that takes this long is overdue. If it then fails, its target is failing until its next call ends. */
  readonly overdueMs: number;
  /** Whether the result of a call also answers the callers that wait for the same target. */
  readonly sharesResults: boolean;
}

export interface CallOptions {
  /** Ends the wait with the signal's reason. A call that has started keeps its thread until it returns. */
  readonly signal?: AbortSignal | undefined;
  /** Whether a user of the cluster chose the target. Such calls give way to those that the cluster itself needs. */
  readonly isForeign?: boolean;
}

interface Waiter extends Target {
  readonly signal: AbortSignal | undefined;
  readonly call: () => Promise<unknown>;
  readonly settle: (result: Promise<unknown>) => void;
}

interface Target {
  readonly target: string;
  readonly isForeign: boolean;
}

/**
 * Limits the threads of one kind of call that cannot be cancelled. Each target, such as a host or a directory, gets one
 * thread at a time. Callers wait here instead of in libuv's queue, where they could neither leave nor be overtaken.
 * Each caller awaits its call or aborts it, which limits the queue. See docs/internals/thread-pool.md.
 */
export class ThreadShare {
  private readonly options: ThreadShareOptions;
  private readonly waiting = new Set<Waiter>();
  private readonly running = new Map<string, Target & { isOverdue: boolean }>();
  /** In the order of their last failures. */
  private readonly failing = new Map<string, Target & { readonly failedMs: number }>();
  private readonly listeners = new Set<() => void>();

  constructor(options: ThreadShareOptions) {
    this.options = options;
  }

  /** `call` must use one thread at a time. */
  run<Result>(target: string, call: () => Promise<Result>, { signal, isForeign }: CallOptions = {}): Promise<Result> {
    return new Promise((resolve) => {
      signal?.throwIfAborted();
      const settle = (result: Promise<unknown>): void => {
        if (!this.waiting.delete(waiter)) return;
        signal?.removeEventListener('abort', leave);
        resolve(result as Promise<Result>);
      };
      const leave = (): void => settle(Promise.reject(signal?.reason));
      const waiter: Waiter = { target, call, settle, signal, isForeign: isForeign === true };
      signal?.addEventListener('abort', leave);
      this.waiting.add(waiter);
      this.admit();
    });
  }

  get isInUse(): boolean {
    return this.running.size > 0;
  }

  /** Whether a new caller would have to wait for the calls of other targets. */
  isFullFor(target: string, { isForeign = false }: CallOptions): boolean {
    return !this.running.has(target) && !this.mayStart({ target, isForeign });
  }

  /** Whether a call with this signal has no result yet. */
  isWaiting(signal: AbortSignal): boolean {
    return [...this.waiting].some((waiter) => waiter.signal === signal);
  }

  /** Returns the target of an overdue call that `target` is waiting for, which is usually its own. */
  blockerOf(target: string): string | undefined {
    const own = this.running.get(target);
    if (own !== undefined) return own.isOverdue ? target : undefined;
    const others = [...this.running.values()];
    const isQueued = [...this.waiting].some((waiter) => waiter.target === target);
    return isQueued && others.every(({ isOverdue }) => isOverdue) ? others[0]?.target : undefined;
  }

  /** The targets that have an overdue call, or have been failing within this time. */
  unanswered(withinMs: number): Target[] {
    const sinceMs = performance.now() - withinMs;
    const failing = [...this.failing.values()].filter(({ failedMs }) => failedMs > sinceMs);
    return [...failing, ...[...this.running.values()].filter(({ isOverdue }) => isOverdue)];
  }

  /** Runs `listener` when a call becomes overdue, and when such a call ends. Returns a function to unsubscribe. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  private admit(): void {
    while (this.running.size < this.options.threads) {
      let next: Waiter | undefined;
      for (const waiter of this.waiting)
        if (this.mayStart(waiter) && (next === undefined || this.precedes(waiter, next))) next = waiter;
      if (next === undefined) return;
      void this.start(next);
    }
  }

  /**
   * Foreign calls leave a thread for the cluster's own, unless a single silent target would then stop all of them. A
   * failing target leaves one more, for the targets that respond.
   */
  private mayStart({ target, isForeign }: Target): boolean {
    const { threads } = this.options;
    const reserved = Number(isForeign && threads > 2) + Number(this.failing.has(target));
    return !this.running.has(target) && this.running.size < Math.max(1, threads - reserved);
  }

  /** Failing targets go last, and take turns. */
  private precedes(one: Waiter, other: Waiter): boolean {
    if (one.isForeign !== other.isForeign) return !one.isForeign;
    const failedMsOf = ({ target }: Waiter): number => this.failing.get(target)?.failedMs ?? Number.NEGATIVE_INFINITY;
    return failedMsOf(one) < failedMsOf(other);
  }

  private async start(first: Waiter): Promise<void> {
    const { target, isForeign } = first;
    const state = { target, isForeign, isOverdue: false };
    this.running.set(target, state);
    let ticks = 0;
    const timer = setInterval(() => {
      if (++ticks * TICK_MS < this.options.overdueMs || state.isOverdue) return;
      state.isOverdue = true;
      this.notify();
    }, TICK_MS).unref();
    const result = Promise.try(() => first.call());
    const [{ status }] = await Promise.allSettled([result]);
    clearInterval(timer);
    this.running.delete(target);
    this.failing.delete(target);
    if (state.isOverdue && status === 'rejected') this.noteFailure(state);
    first.settle(result);
    if (this.options.sharesResults)
      for (const waiter of this.waiting) if (waiter.target === target) waiter.settle(result);
    this.admit();
    if (state.isOverdue) this.notify();
  }

  private noteFailure({ target, isForeign }: Target): void {
    this.failing.set(target, { target, isForeign, failedMs: performance.now() });
    const [oldest = ''] = this.failing.keys();
    if (this.failing.size > FAILING_TARGETS_MAX) this.failing.delete(oldest);
  }

  private notify(): void {
    for (const listener of this.listeners) listener();
  }
}
