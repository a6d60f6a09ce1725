import { FlotillaError, LIMITS } from '../base/index.ts';
import type { Clock, Logger, Timer } from '../raft-group/index.ts';
import type { StreamGroup } from '../stream/index.ts';

/**
 * The result of one step. After `done`, the step made progress and the loop runs again. After `nothing`, the loop is
 * idle. After `later`, it is blocked on something that must be polled.
 */
export type StepOutcome = 'done' | 'nothing' | 'later';

/** Resolves to the result of `ask`, or to false if it times out or fails with a FlotillaError. */
export function isTrueInTime(clock: Clock, ask: () => Promise<boolean>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(LIMITS.readIndexTimeoutMs, () => resolve(false));
    ask()
      .then(resolve, (error: unknown) => (error instanceof FlotillaError ? resolve(false) : reject(error)))
      .finally(() => timer.cancel());
  });
}

export interface ReconcilingLoopOptions {
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface LeaderLoopOptions extends ReconcilingLoopOptions {
  readonly group: Pick<StreamGroup, 'role' | 'roleChanged'>;
}

/** A control loop that runs steps after each {@link check} until no work is left. */
export abstract class ReconcilingLoop {
  private readonly loop: ReconcilingLoopOptions;
  private readonly ending = new AbortController();
  private running: Promise<void> | undefined;
  private isDirty = false;
  private retry: Timer | undefined;

  constructor(options: ReconcilingLoopOptions) {
    this.loop = options;
  }

  /** Steps never overlap. A step that rejects with a FlotillaError is retried after a delay. */
  protected abstract step(): Promise<StepOutcome>;

  /** Whether this node should currently run the loop. */
  protected get isInCharge(): boolean {
    return true;
  }

  protected get retryMs(): number {
    return LIMITS.memberRetryMs;
  }

  protected get ended(): AbortSignal {
    return this.ending.signal;
  }

  start(): void {
    this.check();
  }

  stop(): void {
    this.ending.abort();
    this.retry?.cancel();
  }

  /** Requests a step, because there may be new work. */
  check(): void {
    this.isDirty = true;
    this.running ??= this.run();
  }

  /** Like {@link check}, but delayed, so that many calls result in one step. */
  protected checkLater(): void {
    if (this.retry === undefined) this.planRetry();
  }

  /** Resolves when the loop has no work left or is waiting to retry. */
  async idle(): Promise<void> {
    await this.running;
  }

  private get isDue(): boolean {
    return this.isDirty && !this.ended.aborted && this.isInCharge;
  }

  private async run(): Promise<void> {
    // Defer, because the caller may be inside a Raft group's turn.
    await Promise.resolve();
    while (this.isDue) {
      this.isDirty = false;
      const outcome = await this.tryStep();
      if (outcome === 'done') this.isDirty = true;
      else if (outcome === 'later') this.planRetry();
    }
    this.running = undefined;
  }

  private async tryStep(): Promise<StepOutcome> {
    try {
      return await this.step();
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // Another change is in progress, a majority is unreachable, or leadership has moved.
      this.loop.logger.debug({ reason: error.message }, 'failed to reconcile the cluster; will retry');
      return 'later';
    }
  }

  private planRetry(): void {
    this.retry?.cancel();
    if (this.ended.aborted) return;
    this.retry = this.loop.clock.after(this.retryMs, () => {
      this.retry = undefined;
      this.check();
    });
  }
}

/** A loop that runs only on a Raft group's leader. It is also triggered when the group's role or members change. */
export abstract class LeaderLoop extends ReconcilingLoop {
  private readonly led: LeaderLoopOptions['group'];

  constructor(options: LeaderLoopOptions) {
    super(options);
    this.led = options.group;
  }

  protected override get isInCharge(): boolean {
    return this.led.role === 'leader';
  }

  override start(): void {
    void this.watch();
  }

  private async watch(): Promise<void> {
    while (!this.ended.aborted) {
      this.check();
      await this.led.roleChanged(this.ended);
    }
  }
}
