import { type ActorId, assert, type LogIndex, logIndex, type Term } from '../base/index.ts';
import type { Message } from './messages.ts';

/** The state that must be durable before a vote or an acknowledgement is sent (dissertation, figure 3.1). */
export interface HardState {
  readonly term: Term;
  /** The candidate that this node voted for in `term`, if any. */
  readonly vote: ActorId | undefined;
}

/**
 * One write for storage, in this order: hard state, snapshot, truncation, append. It is complete only when all parts
 * are durable.
 */
export interface PersistStep {
  /** If set, the snapshot with this index replaces the log, and there is no truncation. */
  readonly snapshotIndex: LogIndex | undefined;
  /** Remove every stored entry above this index first. */
  readonly truncateAfter: LogIndex | undefined;
  /** The first entry to append. */
  readonly fromIndex: LogIndex;
  /** The last entry to append, or `fromIndex` - 1 if there are none. */
  readonly throughIndex: LogIndex;
  readonly hardState: HardState | undefined;
}

export interface Outbound {
  readonly to: ActorId;
  readonly message: Message;
}

/** Further messages are dropped while a write hangs. Raft tolerates that like any other loss. */
const HELD_MESSAGES_MAX = 256;

/**
 * Tracks which state is durable and which is still being written. Holds back each message until the term and vote that
 * it depends on are durable, since a server that forgets its vote could vote twice (dissertation, section 3.8).
 */
export class Durability {
  /** The current log's entries are durable up to this index. */
  durableIndex: LogIndex;
  /** Entries up to this index are durable or in the write in progress. */
  private handedOutIndex: LogIndex;
  private truncateAfter: LogIndex | undefined;
  private snapshotIndex: LogIndex | undefined;
  /** Versions of the hard state: the current one, the one in the last issued write, and the durable one. */
  private version = 0;
  private handedOutVersion = 0;
  private durableVersion = 0;
  private held: { readonly version: number; readonly outbound: Outbound }[] = [];
  private stepInFlight: PersistStep | undefined;

  constructor(lastIndex: LogIndex) {
    this.durableIndex = lastIndex;
    this.handedOutIndex = lastIndex;
  }

  get hardStateIsDurable(): boolean {
    return this.durableVersion === this.version;
  }

  hardStateChanged(): void {
    this.version++;
  }

  truncatedAfter(index: LogIndex): void {
    if (index >= this.handedOutIndex) return;
    this.truncateAfter = index;
    this.handedOutIndex = index;
    if (this.durableIndex > index) this.durableIndex = index;
  }

  /** Records that a snapshot has replaced the log. Only the committed part of the old log still counts as durable. */
  replacedBy(snapshotIndex: LogIndex, commitIndex: LogIndex): void {
    this.snapshotIndex = snapshotIndex;
    this.truncateAfter = undefined;
    this.handedOutIndex = snapshotIndex;
    if (this.durableIndex > commitIndex) this.durableIndex = commitIndex;
  }

  /** Records that the driver has appended durable entries to a durable log. */
  extendedTo(index: LogIndex): void {
    assert(this.durableIndex === this.handedOutIndex, 'entries were appended during a write');
    this.durableIndex = index;
    this.handedOutIndex = index;
  }

  /**
   * Returns the next write, or undefined if there is nothing to write or a write is in progress. Changes that arrive
   * during a write are batched into the next one.
   */
  takeStep(lastIndex: LogIndex, hardState: HardState): PersistStep | undefined {
    if (this.stepInFlight !== undefined) return undefined;
    const hardStateChanged = this.handedOutVersion !== this.version;
    const logChanged =
      lastIndex !== this.handedOutIndex || this.truncateAfter !== undefined || this.snapshotIndex !== undefined;
    if (!logChanged && !hardStateChanged) return undefined;
    this.stepInFlight = {
      snapshotIndex: this.snapshotIndex,
      truncateAfter: this.truncateAfter,
      fromIndex: logIndex(this.handedOutIndex + 1),
      throughIndex: lastIndex,
      hardState: hardStateChanged ? hardState : undefined,
    };
    this.truncateAfter = undefined;
    this.snapshotIndex = undefined;
    this.handedOutIndex = lastIndex;
    this.handedOutVersion = this.version;
    return this.stepInFlight;
  }

  stepCompleted(step: PersistStep): void {
    assert(step === this.stepInFlight, 'writes completed out of order');
    this.stepInFlight = undefined;
    this.durableVersion = this.handedOutVersion;
    // A snapshot installed during the write supersedes all of its entries.
    if (this.snapshotIndex !== undefined) return;
    // Entries truncated during the write must not count as durable.
    const written = Math.min(step.throughIndex, this.handedOutIndex);
    this.durableIndex = logIndex(Math.max(this.durableIndex, written));
  }

  /** Returns the message if it may be sent now. Otherwise holds it until {@link release}. */
  hold(outbound: Outbound): Outbound | undefined {
    if (this.hardStateIsDurable) return outbound;
    if (this.held.length < HELD_MESSAGES_MAX) this.held.push({ version: this.version, outbound });
    return undefined;
  }

  /** Returns the held messages that may now be sent, oldest first. */
  release(): Outbound[] {
    if (this.held.length === 0) return [];
    const free = this.held.filter(({ version }) => version <= this.durableVersion);
    if (free.length > 0) this.held = this.held.filter(({ version }) => version > this.durableVersion);
    return free.map(({ outbound }) => outbound);
  }
}
