import { FlotillaError, LIMITS, type LogIndex } from '../../base/index.js';
import type { RaftCore } from '../../raft/index.js';
import type { Inbox } from '../inbox.js';
import type { Clock } from '../ports.js';
import type { Deadline, Deadlines } from '../time/deadlines.js';
import { stopping } from './waiters.js';

/** The time after which a request is resent, since it or its response may have been lost. */
const RETRY_MS = 200;

interface ReadIndexParts {
  readonly clock: Clock;
  readonly deadlines: Deadlines;
  readonly core: Pick<RaftCore, 'readIndex'>;
  readonly inbox: Pick<Inbox, 'post'>;
}

interface Waiter {
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: FlotillaError) => void;
  readonly untilMs: number;
}

/**
 * Obtains read indexes for linearizable reads. Reads that arrive while a request is in flight share the next request,
 * because a response covers only the reads that arrived before it was sent.
 */
export class ReadIndexes {
  private readonly parts: ReadIndexParts;
  /** The id of the most recent attempt. */
  private requestId: number;
  /** The id of the first attempt of the request in flight. */
  private firstRequestId: number;
  private inFlight: Waiter[] = [];
  private next: Waiter[] = [];
  private readonly deadline: Deadline;
  private stopped = false;

  /**
   * `firstRequestId` must differ between restarts. The leader may still hold a request from the previous process, and
   * its response would be too old for a new read.
   */
  constructor(parts: ReadIndexParts, firstRequestId: number) {
    this.parts = parts;
    this.deadline = parts.deadlines.add(() => this.retry());
    this.requestId = firstRequestId;
    this.firstRequestId = firstRequestId;
  }

  /** Returns a read index that covers every write acknowledged before this call. Rejects with NO_LEADER on timeout. */
  confirm(): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      if (this.stopped) return reject(stopping());
      if (this.next.length >= LIMITS.pendingReadIndexes) {
        return reject(new FlotillaError('TOO_MANY_REQUESTS', 'too many reads are waiting for confirmation; try again'));
      }
      this.next.push({ resolve, reject, untilMs: this.parts.clock.nowMs() + LIMITS.readIndexTimeoutMs });
      if (this.inFlight.length === 0) this.startNextRequest();
    });
  }

  /** Handles a response, where index 0 means unconfirmed. A response to any attempt of the current request is valid. */
  settled(requestId: number, index: LogIndex): void {
    const isOpen = requestId >= this.firstRequestId && requestId <= this.requestId;
    if (!isOpen || this.inFlight.length === 0 || index === 0) return;
    const answered = this.inFlight;
    this.inFlight = [];
    this.deadline.set(Number.POSITIVE_INFINITY);
    for (const { resolve } of answered) resolve(index);
    this.startNextRequest();
  }

  /** Resends the request in flight to the new leader immediately. */
  leaderChanged(): void {
    if (this.inFlight.length > 0) this.retry();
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
    this.inFlight = this.next;
    this.next = [];
    this.firstRequestId = this.requestId + 1;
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
    const late = this.inFlight.filter(({ untilMs }) => untilMs <= nowMs);
    this.inFlight = this.inFlight.filter(({ untilMs }) => untilMs > nowMs);
    for (const { reject } of late) {
      reject(
        new FlotillaError(
          'NO_LEADER',
          "no majority could confirm the read in time; try again, or read this node's local state (consistency LOCAL)",
        ),
      );
    }
    if (this.inFlight.length > 0) this.sendRequest();
    else this.startNextRequest();
  }
}
