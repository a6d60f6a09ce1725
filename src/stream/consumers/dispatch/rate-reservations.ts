import { FlotillaError, LIMITS } from '../../../base/index.ts';
import type { Timer } from '../../../raft-group/index.ts';
import type { Starts } from '../../../state-machines/stream/index.ts';
import type { RateWindow } from './rate-window.ts';
import type { RunnerContext } from './runner-context.ts';

export interface RateReservationsOptions extends Pick<RunnerContext, 'clock' | 'progress' | 'runner'> {
  readonly window: RateWindow;
  /** Set if the limit is that of the tenant with this hash. */
  readonly tenant: string | undefined;
}

const RETRY_MS = 1000;
/** Two conversions of one time to UTC can differ by this much. */
const CONVERSION_ERROR_MS = 50;

/**
 * Commits the slots of a rate limit before they are used. Every delivery is thus in the replicated state, as a start or
 * as a reservation, whenever its leader fails.
 */
export class RateReservations {
  private readonly options: RateReservationsOptions;
  private readonly unstarted: { readonly size: number };
  /** The reserved slots that no delivery has taken yet. Never more than `wanted`. */
  private granted = 0;
  private grantedMs = 0;
  private wanted = 0;
  private writing: Promise<void> | undefined;
  private retryTimer: Timer | undefined;
  private isStopped = false;

  /** `unstarted` holds the deliveries that were sent, but are not in the window yet. */
  constructor(options: RateReservationsOptions, unstarted: RateReservations['unstarted']) {
    this.options = options;
    this.unstarted = unstarted;
  }

  get isBusy(): boolean {
    return this.writing !== undefined || this.retryTimer !== undefined;
  }

  /** Returns the number of events that may be sent now. */
  available(): number {
    // The next leader infers from the time of a reservation when its deliveries started.
    if (this.options.clock.nowMs() - this.grantedMs > LIMITS.rateReservationMs) this.granted = 0;
    return this.granted;
  }

  use(count: number): void {
    this.granted -= count;
    this.wanted -= count;
  }

  /** Reserves slots for this number of events, and gives back any others. */
  want(count: number): void {
    this.wanted = count;
    this.granted = Math.min(this.granted, count);
    if (count > this.granted && this.writing !== undefined) void this.options.progress.hurry();
    this.save();
  }

  /** Resolves when the slots that are wanted now have been granted and used, or their write has failed. */
  async served(): Promise<void> {
    // The write in flight may be older than the request.
    await this.writing;
    await this.writing;
  }

  /** Writes the changes since the last write, if any. */
  save(): void {
    const { window } = this.options;
    if (this.isBusy || this.isStopped) return;
    const reserved = this.unstarted.size + this.wanted;
    if (window.unsaved + window.freed.length > 0 || this.wanted > this.granted || reserved !== window.reserved)
      this.writing = this.write(reserved);
  }

  stop(): void {
    this.isStopped = true;
    this.retryTimer?.cancel();
  }

  private async write(reserved: number): Promise<void> {
    const { clock, window, progress, runner, tenant } = this.options;
    const { unsaved } = window;
    const added = this.wanted - this.granted;
    const atMs = clock.utcMs();
    const starts: Starts[] = unsaved === 0 ? [] : [[Math.ceil(atMs - clock.nowMs() + window.lastStartMs), unsaved]];
    // These are not written again after a failure, whose outcome may be unknown.
    const freed = window.freed.splice(0).map((ms) => Math.floor(atMs - clock.nowMs() + ms) - CONVERSION_ERROR_MS);
    const rateUsage = { atMs, starts, reserved, ...(freed.length > 0 && { freed }) };
    const changes = tenant === undefined ? { rateUsage } : { tenantUsage: [tenant, rateUsage] as const };
    window.unsaved = 0;
    try {
      // Nobody waits for starts, so they can share the entry of their acknowledgements.
      await (added === 0 && unsaved > 0 ? progress.defer(changes) : progress.commit(changes));
      window.reserved = reserved;
      this.granted = Math.min(this.granted + added, this.wanted);
      this.grantedMs = clock.nowMs();
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      window.unsaved += unsaved;
      if (this.isStopped) return;
      this.retryTimer = clock.after(RETRY_MS, () => {
        this.retryTimer = undefined;
        this.save();
      });
    }
    this.writing = undefined;
    if (this.granted > 0 && !this.isStopped) {
      if (tenant === undefined) runner.dispatch();
      else runner.plan();
    }
    this.save();
  }
}
