import { assert, type LogIndex, logIndex } from '../base/index.ts';
import type { DiskPressure } from './messages.ts';

/** How far the leader may run ahead of a follower's acknowledgements. */
export interface ReplicationWindow {
  readonly bytes: number;
  readonly messages: number;
}

/**
 * How many entries the leader may send ahead of those that a voter has stored, or a learner has applied. A small entry
 * takes several times its size in memory. This many fit in the default cache, so a learner need not read them back.
 */
const WINDOW_ENTRIES = 8192;

interface Timing {
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
}

interface InFlight {
  readonly lastIndex: LogIndex;
  readonly bytes: number;
  readonly sentMs: number;
}

/**
 * The leader's replication state for one follower.
 *
 * - `probe`: searches for the last matching entry, one message at a time.
 * - `replicate`: pipelines appends, up to the replication window.
 * - `snapshot`: waits until the follower has installed a snapshot.
 */
export class Progress {
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /** The highest index known to be durable on the follower. Never decreases within a term. */
  matchIndex: LogIndex = logIndex(0);
  /** The next entry to send. */
  nextIndex: LogIndex;
  /** Whether the link to the follower is open. */
  linkOpen: boolean;
  lastHeardMs: number;
  /** Whether the follower is suspected of missing sparse heartbeats. Cleared when it responds to a round. */
  isSuspected = false;
  /** The latest heartbeat round that the follower acknowledged. */
  confirmedRound = 0;
  /** The disk pressure that the follower last reported. */
  diskPressure: DiskPressure = 'ok';
  /** The highest commit index sent to the follower. */
  commitIndexSent: LogIndex = logIndex(0);
  /** The last read index sent to the follower, whose readers wait until it knows that index to be committed. */
  readIndex: LogIndex = logIndex(0);
  /** Whether the follower's last acknowledgement reported that it is passive (passive-followers.ts). */
  isPassive = false;
  /** When the latest append that the follower has acknowledged was sent. */
  acknowledgedSentMs = Number.NEGATIVE_INFINITY;
  /** For a learner, whether it has caught up and can be promoted. */
  keepsUp = false;
  /** For a learner, the match index without the committed entries that it has yet to apply. */
  private reachedIndex = 0;
  private catchUpRound: { readonly through: LogIndex; readonly sinceMs: number };
  private probeSentAtMs: number | undefined;
  /** The snapshot in flight: its last index, and when the follower last reported progress on it. */
  private snapshot: { readonly index: LogIndex; heardMs: number } | undefined;
  /** The index of an entry with events that the follower cannot accept because its disk is full. */
  private refusedIndex: LogIndex | undefined;
  private inFlight: InFlight[] = [];
  /** When the leader started waiting for a response to the oldest append in flight. */
  private unansweredSinceMs = 0;
  /** When the leader last prompted the follower for an overdue response. */
  private promptedMs = Number.NEGATIVE_INFINITY;
  private inFlightBytes = 0;

  constructor(nextIndex: LogIndex, nowMs: number, linkOpen: boolean) {
    this.nextIndex = nextIndex;
    this.lastHeardMs = nowMs;
    this.linkOpen = linkOpen;
    this.catchUpRound = { through: logIndex(nextIndex - 1), sinceMs: nowMs };
  }

  mayAppend(window: ReplicationWindow): boolean {
    if (!this.linkOpen || this.state === 'snapshot' || this.nextIndex === this.refusedIndex) return false;
    if (this.state === 'probe') return this.probeSentAtMs === undefined;
    if (this.nextIndex - this.reachedIndex > WINDOW_ENTRIES) return false;
    return this.inFlight.length < window.messages && this.inFlightBytes < window.bytes;
  }

  sent(lastIndex: LogIndex, bytes: number, nowMs: number): void {
    if (this.state === 'probe') {
      this.probeSentAtMs = nowMs;
      return;
    }
    assert(lastIndex >= this.nextIndex, 'a pipelined append must not end before nextIndex');
    if (this.inFlight.length === 0) this.unansweredSinceMs = nowMs;
    this.inFlight.push({ lastIndex, bytes, sentMs: nowMs });
    this.inFlightBytes += bytes;
    this.nextIndex = logIndex(lastIndex + 1);
  }

  /** Records that the follower has all entries up to `index`. */
  acknowledged(index: LogIndex, nowMs: number, unapplied = 0): void {
    this.reachedIndex = Math.max(this.reachedIndex, index - unapplied);
    if (index > this.matchIndex) {
      this.matchIndex = index;
      this.unansweredSinceMs = nowMs;
    }
    while (this.inFlight[0] !== undefined && this.inFlight[0].lastIndex <= index) {
      this.inFlightBytes -= this.inFlight[0].bytes;
      this.acknowledgedSentMs = this.inFlight[0].sentMs;
      this.inFlight.shift();
    }
    if (this.snapshot !== undefined && this.matchIndex < this.snapshot.index) return;
    if (this.state !== 'replicate') {
      this.state = 'replicate';
      this.probeSentAtMs = undefined;
      this.snapshot = undefined;
      this.nextIndex = logIndex(this.matchIndex + 1);
    } else if (this.nextIndex <= this.matchIndex) {
      this.nextIndex = logIndex(this.matchIndex + 1);
    }
  }

  /**
   * A learner catches up in rounds (dissertation, section 4.2.1). A round ends when the learner has every entry that
   * existed at its start, and has applied the committed ones. A round that takes at most one election timeout shows
   * that it would not slow down a majority.
   */
  measureCatchUp(lastIndex: LogIndex, nowMs: number, electionTimeoutMs: number): void {
    while (!this.keepsUp && this.reachedIndex >= this.catchUpRound.through) {
      this.keepsUp = nowMs - this.catchUpRound.sinceMs <= electionTimeoutMs;
      this.catchUpRound = { through: lastIndex, sinceMs: nowMs };
    }
  }

  /** Whether a learner was still applying entries, and no append is in flight whose result would update that. */
  get needsApplyReport(): boolean {
    return this.reachedIndex < this.matchIndex && this.state === 'replicate' && this.inFlight.length === 0;
  }

  /** Whether the next entry that the follower needs has been compacted away. */
  needsSnapshot(beginIndex: LogIndex): boolean {
    return this.linkOpen && this.state !== 'snapshot' && this.nextIndex <= beginIndex;
  }

  /** False if all entries up to `lastIndex` have been sent, and the follower is known to accept them. */
  lacks(lastIndex: LogIndex): boolean {
    return this.state !== 'replicate' || this.nextIndex <= lastIndex;
  }

  /** Pauses appends until the follower has all entries up to `index`. */
  snapshotStarted(index: LogIndex, nowMs: number): void {
    this.probeFrom(this.nextIndex);
    this.state = 'snapshot';
    this.snapshot = { index, heardMs: nowMs };
  }

  /** Whether the snapshot with this index is in flight. */
  isReceivingSnapshot(index: LogIndex): boolean {
    return this.snapshot?.index === index;
  }

  snapshotProgressed(nowMs: number): void {
    if (this.snapshot !== undefined) this.snapshot.heardMs = nowMs;
  }

  /** Enters the `probe` state, starting at `nextIndex`. */
  probeFrom(nextIndex: LogIndex): void {
    this.state = 'probe';
    this.isPassive = false;
    this.probeSentAtMs = undefined;
    this.snapshot = undefined;
    this.inFlight = [];
    this.inFlightBytes = 0;
    this.nextIndex = logIndex(Math.max(nextIndex, this.matchIndex + 1));
  }

  /** Pauses appends because the follower's disk is full, until it has space or turns out to have more entries. */
  pauseForFullDisk(): void {
    this.restart();
    this.refusedIndex = this.nextIndex;
  }

  resumeAfterFullDisk(): void {
    if (this.refusedIndex === undefined) return;
    this.refusedIndex = undefined;
    this.restart();
  }

  /** Probes again from the match index, because messages in flight may have been lost. */
  restart(): void {
    this.probeFrom(logIndex(this.matchIndex + 1));
  }

  /**
   * Whether to prompt the follower for an overdue append response. Probes are often lost, because the replica may not
   * exist yet. A pipeline is more often slow than broken, and prompting on every heartbeat would add to its load.
   */
  takeOverdue(nowMs: number, { heartbeatIntervalMs, electionTimeoutMs }: Timing): boolean {
    if (this.state === 'probe') return (this.probeSentAtMs ?? nowMs) < nowMs - heartbeatIntervalMs;
    if (this.inFlight.length === 0 || this.unansweredSinceMs >= nowMs - heartbeatIntervalMs) return false;
    if (this.promptedMs >= nowMs - electionTimeoutMs / 2) return false;
    this.promptedMs = nowMs;
    return true;
  }

  /** Restarts a snapshot that has made no progress since `beforeMs`, because a chunk may have been lost. */
  restartStalledSnapshot(beforeMs: number): void {
    if (this.snapshot !== undefined && this.snapshot.heardMs < beforeMs) this.restart();
  }

  /** Whether a rejection of `index` refers to the current attempt rather than a stale one. */
  isCurrentRejection(index: LogIndex): boolean {
    if (this.state === 'snapshot') return false;
    return this.state === 'replicate' ? index > this.matchIndex : index === this.nextIndex - 1;
  }
}
