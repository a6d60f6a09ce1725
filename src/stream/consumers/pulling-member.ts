import { type FlotillaError, LIMITS } from '../../base/index.js';
import type { Clock, Timer } from '../../raft-group/index.js';
import type { Delivery, MemberPort, Seat, Settlement } from './member.js';

export interface PullTerms {
  /** So many events at most. */
  readonly limit: number;
  /** Where there are none it waits for some, so long. */
  readonly waitMs: number;
}

interface Pull {
  readonly limit: number;
  end(deliveries: readonly Delivery[], error?: FlotillaError): void;
}

export interface PullingMemberOptions {
  readonly clock: Clock;
  /** The first pull waits at least so long. */
  readonly firstWaitMs: number;
  /** How long an event may be held without an answer. */
  readonly leaseMs: number;
  readonly join: (port: MemberPort) => Promise<Seat>;
  readonly onLeft: () => void;
}

/**
 * One member of a group for all callers that ask for events, and answer for them, in calls of their own: those may come
 * from anywhere. It takes no more than is asked for, and leaves once nobody has asked for the length of a lease.
 */
export class PullingMember {
  private readonly options: PullingMemberOptions;
  private readonly seat: Promise<Seat>;
  /** In the order in which they came. */
  private readonly pulls = new Set<Pull>();
  /** Events that it has asked the group for. */
  private credit = 0;
  private waitMsMin: number;
  /** The longest ack timeout that the group has had. */
  private leaseMs: number;
  private leaving: Timer | undefined;

  constructor(options: PullingMemberOptions) {
    this.options = options;
    this.waitMsMin = options.firstWaitMs;
    this.leaseMs = options.leaseMs;
    this.seat = options.join({
      address: 'HTTP',
      kind: 'pool',
      changed: (ackTimeoutMs) => {
        this.leaseMs = Math.max(this.leaseMs, ackTimeoutMs);
      },
      deliver: (deliveries) => this.share(deliveries),
      ended: (reason) => this.end(reason),
    });
    this.seat.catch(() => options.onLeft());
  }

  /**
   * Resolves with what there is, as soon as there is something, the time is over or `signal` is aborted. Rejects where
   * the group ends.
   */
  async pull({ limit, waitMs }: PullTerms, signal?: AbortSignal): Promise<readonly Delivery[]> {
    const seat = await this.seat;
    this.stay(seat);
    if (signal?.aborted === true) return [];
    return await new Promise((resolve, reject) => {
      const pull: Pull = {
        limit,
        end: (deliveries, error) => {
          this.pulls.delete(pull);
          timer.cancel();
          signal?.removeEventListener('abort', giveUp);
          // Their lease begins now.
          if (deliveries.length > 0) this.stay(seat);
          if (error === undefined) resolve(deliveries);
          else reject(error);
        },
      };
      const giveUp = (): void => {
        pull.end([]);
        this.ask(seat);
      };
      const timer = this.options.clock.after(Math.max(waitMs, this.waitMsMin), giveUp);
      this.waitMsMin = 0;
      signal?.addEventListener('abort', giveUp);
      this.pulls.add(pull);
      this.ask(seat);
    });
  }

  async settle(settlement: Settlement): Promise<void> {
    const seat = await this.seat;
    this.stay(seat);
    await seat.settle(settlement);
  }

  /** There are never more events than those that wait have asked for. */
  private share(deliveries: readonly Delivery[]): undefined {
    this.credit -= deliveries.length;
    let given = 0;
    for (const pull of this.pulls) {
      if (given === deliveries.length) break;
      const part = deliveries.slice(given, given + pull.limit);
      given += part.length;
      pull.end(part);
    }
    void this.seat.then((seat) => this.ask(seat));
  }

  private ask(seat: Seat): void {
    let wanted = 0;
    for (const { limit } of this.pulls) wanted += limit;
    wanted = Math.min(wanted, LIMITS.groupMemberEvents);
    if (wanted !== this.credit) seat.grant(wanted - this.credit);
    this.credit = wanted;
  }

  /** What it holds has gone to others by the time that it leaves. */
  private stay(seat: Seat): void {
    this.leaving?.cancel();
    this.leaving = this.options.clock.after(this.leaseMs, () => {
      if (this.pulls.size > 0) return this.stay(seat);
      seat.leave();
      this.options.onLeft();
    });
  }

  private end(reason: FlotillaError): void {
    this.leaving?.cancel();
    for (const pull of this.pulls) pull.end([], reason);
    this.options.onLeft();
  }
}
