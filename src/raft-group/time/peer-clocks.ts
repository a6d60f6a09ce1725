import { type ActorId, LIMITS } from '../../base/index.ts';
import type { ClockMessage } from '../../codecs/index.ts';
import type { Clock, LinkState } from '../ports.ts';
import { type Deadline, type Deadlines, nextAlignedMs } from './deadlines.ts';

/** The lower and upper bounds of a wall clock's current time, in Unix milliseconds. */
export interface ClockReading {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** A node's measurements of its own and its peers' clocks. */
export type ClockReadings = Pick<PeerClocks, 'toleranceMs' | 'readingOf' | 'steadyMs'>;

/** The default settings for comparing clocks. */
export const CLOCK_CHECKS = {
  pollMs: LIMITS.clockPollMs,
  readingMs: LIMITS.clockReadingMs,
  driftRate: LIMITS.clockDriftRate,
  toleranceMs: LIMITS.clockToleranceMs,
} as const;

export type ClockChecks = Readonly<Record<keyof typeof CLOCK_CHECKS, number>>;

/** The polling rate is multiplied by this while any peer is unmeasured. */
const UNMEASURED_POLL_FACTOR = 4;

interface Peer {
  /** The monotonic send time of each pending request, by id. */
  readonly pendingRequests: Map<number, number>;
  /** The peer's wall-clock time at the local monotonic time `atMs`, and its error bound. */
  measured?: { readonly utcMs: number; readonly atMs: number; readonly errorMs: number };
}

/**
 * Measures the clocks of connected peers as NTP does: a response is assumed to be half a round trip old, with an error
 * of the same size. Measurements are stored relative to the local monotonic clock, so adjusting the local wall clock
 * does not affect them. They expire when the link is lost or after a while, since the peer's clock may have been set.
 */
export class PeerClocks {
  private readonly options: {
    readonly clock: Clock;
    readonly checks: ClockChecks;
    readonly ask: (peer: ActorId, question: ClockMessage) => void;
  };
  private readonly deadline: Deadline;
  private listener: (isNewPeer: boolean) => void = () => undefined;
  private notifiedMs = Number.NEGATIVE_INFINITY;
  private readonly peers = new Map<ActorId, Peer>();
  private lastRequestId: number;
  /** The last observed offset of the local wall clock from the monotonic clock, and since when it has been stable. */
  private own: { readonly offsetMs: number; readonly sinceMs: number };
  private step: { readonly byMs: number; readonly atMs: number } | undefined;

  constructor(options: PeerClocks['options'] & { readonly deadlines: Deadlines }) {
    this.options = options;
    const nowMs = options.clock.nowMs();
    // Seed the ids with the time, so that responses meant for a previous process do not match.
    this.lastRequestId = options.clock.utcMs();
    this.own = { offsetMs: options.clock.utcMs() - nowMs, sinceMs: nowMs };
    this.deadline = options.deadlines.add(() => this.onDue());
  }

  /**
   * Sets the only listener. It is called when a peer is first measured, and otherwise only once per measurement
   * lifetime, because it visits all Raft groups.
   */
  listen(listener: (isNewPeer: boolean) => void): void {
    this.listener = listener;
  }

  /** Clocks that differ by more than this are considered to disagree. */
  get toleranceMs(): number {
    return this.options.checks.toleranceMs;
  }

  start(): void {
    this.onDue();
  }

  stop(): void {
    this.deadline.cancel();
  }

  onLink(peer: ActorId, state: LinkState): void {
    if (state !== 'open') {
      this.peers.delete(peer);
      return;
    }
    const known = this.peers.getOrInsertComputed(peer, () => ({ pendingRequests: new Map() }));
    this.ask(peer, known);
    this.plan();
  }

  onResponse(from: ActorId, requestId: number, utcMs: number): void {
    const peer = this.peers.get(from);
    const sentMs = peer?.pendingRequests.get(requestId);
    if (peer === undefined || sentMs === undefined) return;
    peer.pendingRequests.delete(requestId);
    const atMs = this.options.clock.nowMs();
    const halfMs = (atMs - sentMs) / 2;
    // One of the nodes stalled during the round trip, so the sample is too imprecise. A later request replaces it.
    if (halfMs > this.toleranceMs) return;
    const wasUnknown = this.readingOf(from) === undefined;
    // Add 1 ms for the resolution of the clock.
    peer.measured = { utcMs: utcMs + halfMs, atMs, errorMs: halfMs * (1 + 2 * this.options.checks.driftRate) + 1 };
    if (wasUnknown) this.notify(true);
  }

  /** Estimates a peer's current time. Returns undefined if it was not measured recently. */
  readingOf(peer: ActorId): ClockReading | undefined {
    const { clock, checks } = this.options;
    if (clock.isExact === true) return { earliestMs: clock.utcMs(), latestMs: clock.utcMs() };
    const measured = this.peers.get(peer)?.measured;
    if (measured === undefined) return undefined;
    const ageMs = clock.nowMs() - measured.atMs;
    if (ageMs > checks.readingMs) return undefined;
    const errorMs = measured.errorMs + ageMs * checks.driftRate;
    const utcMs = measured.utcMs + ageMs;
    return { earliestMs: utcMs - errorMs, latestMs: utcMs + errorMs };
  }

  /** Returns how far each measured peer's clock is ahead of this node's. */
  skewsMs(): Map<ActorId, number> {
    const ownMs = this.options.clock.utcMs();
    const skews = new Map<ActorId, number>();
    for (const peer of this.peers.keys()) {
      const reading = this.readingOf(peer);
      if (reading !== undefined) skews.set(peer, (reading.earliestMs + reading.latestMs) / 2 - ownMs);
    }
    return skews;
  }

  /** Returns the time since the local wall clock last jumped, or since the process started. */
  steadyMs(): number {
    if (this.options.clock.isExact === true) return Number.POSITIVE_INFINITY;
    const nowMs = this.options.clock.nowMs();
    const offsetMs = this.options.clock.utcMs() - nowMs;
    const byMs = offsetMs - this.own.offsetMs;
    const wasSet = Math.abs(byMs) > this.toleranceMs;
    if (wasSet) this.step = { byMs, atMs: nowMs };
    // Gradual NTP slewing does not count as a jump.
    this.own = { offsetMs, sinceMs: wasSet ? nowMs : this.own.sinceMs };
    return nowMs - this.own.sinceMs;
  }

  /** The last jump of the local wall clock. `byMs` is positive if it was set forward. */
  get lastStep(): { readonly byMs: number; readonly agoMs: number } | undefined {
    return this.step && { byMs: this.step.byMs, agoMs: this.options.clock.nowMs() - this.step.atMs };
  }

  private onDue(): void {
    this.steadyMs();
    for (const [actor, peer] of this.peers) this.ask(actor, peer);
    this.plan();
    if (this.options.clock.nowMs() - this.notifiedMs >= this.options.checks.readingMs) this.notify(false);
  }

  private notify(isNewPeer: boolean): void {
    this.notifiedMs = this.options.clock.nowMs();
    this.listener(isNewPeer);
  }

  private ask(actor: ActorId, { pendingRequests }: Peer): void {
    const requestId = ++this.lastRequestId;
    pendingRequests.set(requestId, this.options.clock.nowMs());
    const [oldest] = pendingRequests.keys();
    if (pendingRequests.size > LIMITS.pendingClockRequests && oldest !== undefined) pendingRequests.delete(oldest);
    this.options.ask(actor, { type: 'clock-request', requestId });
  }

  private plan(): void {
    const { clock, checks } = this.options;
    const hasUnmeasuredPeer = [...this.peers.keys()].some((peer) => this.readingOf(peer) === undefined);
    this.deadline.set(nextAlignedMs(clock, hasUnmeasuredPeer ? checks.pollMs / UNMEASURED_POLL_FACTOR : checks.pollMs));
  }
}
