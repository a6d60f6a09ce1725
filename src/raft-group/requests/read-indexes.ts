import { FlotillaError, LIMITS, type LogIndex } from '../../base/index.ts';
import type { RaftCore } from '../../raft/index.ts';
import type { Inbox } from '../inbox.ts';
import type { Clock } from '../ports.ts';
import type { Deadline, Deadlines } from '../time/deadlines.ts';
import { stopping } from './waiters.ts';

/** The time after which a request is resent, since it or its response may have been lost. */
const RETRY_MS = 200;

/**
 * A follower sends a few requests without waiting for the one in flight. A client's first command needs up to three
 * confirmations at almost the same time. The limit keeps a busy follower's reads sharing their requests.
 */
const OVERLAP = { requests: 2, perMs: 100 };

interface ReadIndexParts {
  readonly clock: Clock;
  readonly deadlines: Deadlines;
  readonly core: Pick<RaftCore, 'readIndex' | 'role' | 'leader' | 'isWithdrawn'>;
  readonly inbox: Pick<Inbox, 'post'>;
}

interface Waiter {
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: FlotillaError) => void;
  readonly untilMs: number;
  /** When the read gives up if no leader is known. */
  readonly leaderlessUntilMs: number;
  /** The id of the first request that is sent after the read began. */
  readonly minRequestId: number;
}

/**
 * Obtains read indexes for linearizable reads. Reads that arrive while a request is in flight share the next request,
 * because a response covers only the reads that arrived before it was sent.
 */
export class ReadIndexes {
  private readonly parts: ReadIndexParts;
  /** The id of the most recent attempt. */
  private requestId: number;
  private overlap = { left: 0, untilMs: Number.NEGATIVE_INFINITY };
  private inFlight: Waiter[] = [];
  private next: Waiter[] = [];
  private readonly deadline: Deadline;
  private stopped = false;
  private leaderlessSinceMs: number | undefined;

  /**
   * `firstRequestId` must differ between restarts. The leader may still hold a request from the previous process, and
   * its response would be too old for a new read.
   */
  constructor(parts: ReadIndexParts, firstRequestId: number) {
    this.parts = parts;
    this.deadline = parts.deadlines.add(() => this.retry());
    this.requestId = firstRequestId;
    this.leaderlessSinceMs = parts.clock.nowMs();
  }

  /**
   * Returns a read index that covers every write acknowledged before this call. Rejects with NO_LEADER on timeout, or
   * after `electionWaitMs` if no leader is known. In an outage, that wait is skipped, so that a caller with a short
   * timeout learns the cause.
   */
  confirm(electionWaitMs?: number): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      if (this.stopped) return reject(stopping());
      if (this.next.length >= LIMITS.pendingReadIndexes) {
        return reject(new FlotillaError('TOO_MANY_REQUESTS', 'too many reads are waiting for confirmation; try again'));
      }
      const nowMs = this.parts.clock.nowMs();
      const untilMs = nowMs + LIMITS.readIndexTimeoutMs;
      const isOutage = nowMs - (this.leaderlessSinceMs ?? nowMs) > LIMITS.readIndexTimeoutMs;
      const leaderlessUntilMs = electionWaitMs === undefined ? untilMs : nowMs + (isOutage ? 0 : electionWaitMs);
      this.next.push({ resolve, reject, untilMs, leaderlessUntilMs, minRequestId: this.requestId + 1 });
      if (this.inFlight.length === 0) {
        if (nowMs >= this.overlap.untilMs) this.overlap = { left: OVERLAP.requests, untilMs: nowMs + OVERLAP.perMs };
        this.startNextRequest();
      } else if (this.parts.core.role === 'follower' && nowMs < this.overlap.untilMs && this.overlap.left > 0) {
        this.overlap.left--;
        this.startNextRequest();
      }
      if (leaderlessUntilMs === nowMs) this.deadline.set(nowMs);
    });
  }

  /** Handles a response, where index 0 means unconfirmed. It covers the reads that began before its request. */
  settled(requestId: number, index: LogIndex): void {
    if (requestId > this.requestId || index === 0) return;
    const covered = this.inFlight.findLastIndex(({ minRequestId }) => minRequestId <= requestId) + 1;
    for (const { resolve } of this.inFlight.splice(0, covered)) resolve(index);
    // The deadline stays set, because the next read moves it and a retry without reads does nothing.
    if (this.inFlight.length === 0) this.startNextRequest();
  }

  /** Resends the request in flight immediately if there is a new leader. */
  leaderChanged(): void {
    const { core, clock } = this.parts;
    this.leaderlessSinceMs = core.leader === undefined ? (this.leaderlessSinceMs ?? clock.nowMs()) : undefined;
    if (core.leader !== undefined && this.inFlight.length > 0) this.retry();
  }

  stop(): void {
    this.stopped = true;
    this.deadline.cancel();
    for (const { reject } of [...this.inFlight, ...this.next]) reject(stopping());
    this.inFlight = [];
    this.next = [];
  }

  private startNextRequest(): void {
    if (this.next.length === 0) return;
    this.inFlight = this.inFlight.length === 0 ? this.next : this.inFlight.concat(this.next);
    this.next = [];
    this.sendRequest();
  }

  private sendRequest(): void {
    const { clock, core, inbox } = this.parts;
    const requestId = ++this.requestId;
    inbox.post(() => core.readIndex(requestId, clock.nowMs()));
    // This also covers the case that no leader is known.
    if (this.inFlight.length > 0) this.deadline.set(clock.nowMs() + RETRY_MS);
  }

  private retry(): void {
    const nowMs = this.parts.clock.nowMs();
    const isLate = ({ untilMs, leaderlessUntilMs }: Waiter): boolean =>
      (this.parts.core.leader === undefined ? leaderlessUntilMs : untilMs) <= nowMs;
    const late = [...this.inFlight, ...this.next].filter(isLate);
    this.inFlight = this.inFlight.filter((waiter) => !isLate(waiter));
    this.next = this.next.filter((waiter) => !isLate(waiter));
    const message = this.parts.core.isWithdrawn
      ? "this node's disk hangs, so it cannot confirm the read; use another node"
      : 'no majority could confirm the read in time; try again, or accept stale data with the consistency "local"';
    for (const { reject } of late) reject(new FlotillaError('NO_LEADER', message));
    if (this.inFlight.length > 0) this.sendRequest();
    else this.startNextRequest();
  }
}
