import { FlotillaError, LIMITS } from '../base/index.js';
import type { Clock, Logger, Timer } from '../raft-group/index.js';
import type { StreamGroup } from '../stream/index.js';

/** What a step has come to. `done`: there may be more to do; `later`: it waits for what nobody tells of. */
export type StepOutcome = 'done' | 'nothing' | 'later';

/** The answer to a question; false where it does not come in time, or fails: it is asked again later. */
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

/** Brings something in line with something else, step by step, when {@link check} is called and until all is done. */
export abstract class ReconcilingLoop {
  private readonly loop: ReconcilingLoopOptions;
  private readonly ending = new AbortController();
  private running: Promise<void> | undefined;
  private isNews = false;
  private retry: Timer | undefined;

  constructor(options: ReconcilingLoopOptions) {
    this.loop = options;
  }

  /** One step at a time. Where it rejects with a FlotillaError, it is tried again a while later. */
  protected abstract step(): Promise<StepOutcome>;

  /** Whether it is for this node to do it now. */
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

  /** Something may be to be done that was not before. */
  check(): void {
    this.isNews = true;
    this.running ??= this.run();
  }

  /** The same, where there is no hurry: many such calls lead to one look. */
  protected checkLater(): void {
    if (this.retry === undefined) this.planRetry();
  }

  /** Resolves when what there was to do is done, or waits for another attempt. */
  async idle(): Promise<void> {
    await this.running;
  }

  private get isDue(): boolean {
    return this.isNews && !this.ended.aborted && this.isInCharge;
  }

  private async run(): Promise<void> {
    // Its caller may be in the midst of a turn.
    await Promise.resolve();
    while (this.isDue) {
      this.isNews = false;
      const outcome = await this.tryStep();
      if (outcome === 'done') this.isNews = true;
      else if (outcome === 'later') this.planRetry();
    }
    this.running = undefined;
  }

  private async tryStep(): Promise<StepOutcome> {
    try {
      return await this.step();
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // Another change is under way, a majority is away, or another node leads by now.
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

/** Work that belongs to whoever leads a group: it is looked for as well when the group's role or members change. */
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
