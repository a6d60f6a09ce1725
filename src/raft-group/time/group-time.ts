import { type ActorId, LIMITS } from '../../base/index.ts';
import { type Configuration, majorityOf } from '../../raft/index.ts';
import type { Clock } from '../ports.ts';
import type { ClockReading, ClockReadings } from './peer-clocks.ts';

/** The times that a leader writes to the log, in Unix milliseconds. */
export interface TimeStamp {
  /** The timestamp of the events. */
  readonly timestampMs: number;
  /** The log time. It is not earlier than the true time, provided that a majority's clocks are correct. */
  readonly appendedMs: number;
}

const RECENT_MS = 100;

/** How this node's clock compares with those of a Raft group's voters. */
export type ClockVerdict =
  /** Fewer than a majority were measured recently. */
  | { readonly kind: 'unknown' }
  | { readonly kind: 'agreed' }
  /** This node's clock differs from the majority's time by `byMs`, which is positive if it is ahead. */
  | { readonly kind: 'off'; readonly byMs: number }
  /** The measured clocks are so far apart that no majority agrees on a time. */
  | { readonly kind: 'divided'; readonly apartMs: number };

/**
 * The time of one Raft group, derived from this node's measurements of the voters' clocks. As with a commit index, a
 * majority decides: the lower bound is the time that a majority has reached, and the upper bound is the time that a
 * majority has not passed. Unmeasured voters count for neither bound. If every majority includes one correct clock, the
 * true time is within these bounds. See docs/adr/0001-use-the-majoritys-clocks.md.
 */
export class GroupTime {
  private readonly options: {
    readonly self: ActorId;
    readonly clock: Pick<Clock, 'nowMs' | 'utcMs'>;
    readonly clocks: ClockReadings;
    readonly core: { readonly configuration: Configuration };
  };
  private recent:
    | {
        readonly configuration: Configuration;
        readonly atMs: number;
        readonly ownMs: number;
        readonly now: ClockReading;
      }
    | undefined;

  constructor(options: GroupTime['options']) {
    this.options = options;
  }

  get toleranceMs(): number {
    return this.options.clocks.toleranceMs;
  }

  /** A key for the set of voters. Raft groups on a node with the same key have the same time. */
  get voters(): string {
    const { voters, outgoing } = this.options.core.configuration;
    return `${voters} ${outgoing}`;
  }

  /** Returns undefined if fewer than a majority of the voters were measured recently. */
  now(): ClockReading | undefined {
    const { voters, outgoing } = this.options.core.configuration;
    const incoming = this.agreedBy(voters);
    if (incoming === undefined || outgoing.length === 0) return incoming;
    const other = this.agreedBy(outgoing);
    if (other === undefined) return undefined;
    return {
      earliestMs: Math.min(incoming.earliestMs, other.earliestMs),
      latestMs: Math.max(incoming.latestMs, other.latestMs),
    };
  }

  /**
   * Returns the times for a new record, or undefined if {@link now} is unknown. Events get the leader's own time unless
   * it is skewed. If the clocks disagree, log time follows the latest clock, which at worst retains events longer.
   */
  stamp(): TimeStamp | undefined {
    const ownMs = this.options.clock.utcMs();
    const now = this.recently(ownMs);
    if (now === undefined) return undefined;
    const { earliestMs, latestMs } = now;
    const nearestMs = Math.ceil(Math.min(Math.max(ownMs, earliestMs), latestMs));
    const timestampMs = Math.abs(ownMs - nearestMs) > this.toleranceMs ? nearestMs : ownMs;
    return { timestampMs, appendedMs: latestMs - earliestMs > this.toleranceMs ? Math.ceil(latestMs) : nearestMs };
  }

  /**
   * Returns a time that has definitely passed, for expiring data older than `maxAgeMs`, or undefined if nothing may
   * expire. A sole voter has no other clock to check, so its own clock must have run without a jump for `maxAgeMs` or
   * {@link LIMITS.clockTrustMs}, whichever is less.
   */
  reachedMs(maxAgeMs: number): number | undefined {
    const { voters, outgoing } = this.options.core.configuration;
    const isAlone = voters.length === 1 && outgoing.length === 0;
    if (isAlone && this.options.clocks.steadyMs() < trustMs(maxAgeMs)) return undefined;
    return this.now()?.earliestMs;
  }

  get verdict(): ClockVerdict {
    const now = this.now();
    if (now === undefined) return { kind: 'unknown' };
    const { earliestMs, latestMs } = now;
    const ownMs = this.options.clock.utcMs();
    if (ownMs - latestMs > this.toleranceMs) return { kind: 'off', byMs: ownMs - latestMs };
    if (earliestMs - ownMs > this.toleranceMs) return { kind: 'off', byMs: ownMs - earliestMs };
    const apartMs = latestMs - earliestMs;
    return apartMs > this.toleranceMs ? { kind: 'divided', apartMs } : { kind: 'agreed' };
  }

  /** Like {@link now}, but recomputed only a few times per second, because it is called for every entry. */
  private recently(ownMs: number): ClockReading | undefined {
    const { recent } = this;
    const atMs = this.options.clock.nowMs();
    const { configuration } = this.options.core;
    if (recent !== undefined && recent.configuration === configuration) {
      const passedMs = atMs - recent.atMs;
      const isSteady = Math.abs(ownMs - recent.ownMs - passedMs) < 2;
      if (isSteady && passedMs < RECENT_MS)
        return { earliestMs: recent.now.earliestMs + passedMs, latestMs: recent.now.latestMs + passedMs };
    }
    const now = this.now();
    this.recent = now && { configuration, atMs, ownMs, now };
    return now;
  }

  private agreedBy(voters: readonly ActorId[]): ClockReading | undefined {
    const readings = voters.flatMap((voter) => this.readingOf(voter) ?? []);
    const majority = majorityOf(voters.length);
    const earliestMs = readings.map((reading) => reading.earliestMs).sort((a, b) => b - a)[majority - 1];
    const latestMs = readings.map((reading) => reading.latestMs).sort((a, b) => a - b)[majority - 1];
    return earliestMs === undefined || latestMs === undefined ? undefined : { earliestMs, latestMs };
  }

  private readingOf(voter: ActorId): ClockReading | undefined {
    if (voter !== this.options.self) return this.options.clocks.readingOf(voter);
    const ownMs = this.options.clock.utcMs();
    return { earliestMs: ownMs, latestMs: ownMs };
  }
}

/** How long a time that no other clock can confirm must be stable before an irreversible action relies on it. */
export function trustMs(maxAgeMs: number = LIMITS.clockTrustMs): number {
  return Math.min(maxAgeMs, LIMITS.clockTrustMs);
}
