import type {
  ActorId,
  Counter,
  CounterSet,
  FlotillaError,
  GroupId,
  LogIndex,
  NodeInstance,
  TimeBound,
} from '../base/index.ts';
import type { Checkpoint, ClockMessage, IndexedMembership, LogRecord, LogTail, Membership } from '../codecs/index.ts';
import type { HardState, LastEntry, Message, TermStart } from '../raft/index.ts';
import type { Command, MachineKind, Proposed, StateMachine } from '../state-machines/index.ts';

/**
 * One Raft group's part of a write. It is applied in this order: hard state, checkpoint, snapshot, truncation, append,
 * compaction. A log with a later term than its hard state would look corrupt.
 */
export interface PersistRequest {
  readonly group: GroupId;
  /** Replaces the log with an empty one that starts at this snapshot. A crash leaves either the old or the new log. */
  readonly snapshot?: Checkpoint | undefined;
  /** Remove every record above this index first. */
  readonly truncateAfter?: LogIndex | undefined;
  /** Consecutive records that continue the log, after any truncation. */
  readonly records: readonly LogRecord[];
  readonly hardState?: HardState | undefined;
  /** Deletes the records up to this index, which must be a {@link GroupLog.cutPoint}. */
  readonly cutThrough?: LogIndex;
  /** The checkpoint that {@link GroupLog.checkpointDue} requested. */
  readonly checkpoint?: IndexedState;
  /** Appends a finished copy, whose records count as committed. Nothing else may have been appended since it began. */
  readonly copy?: LogCopy;
}

/** Consecutive records in the form in which storage keeps them. */
export interface LogBlocks {
  readonly kind: 'blocks';
  readonly data: Uint8Array;
  /** The size of each block in `data`. */
  readonly sizes: readonly number[];
  readonly endsSegment: boolean;
}

/** A piece of an encoded checkpoint. */
export interface CheckpointPart extends Pick<RoundEnd, 'isLast'> {
  readonly kind: 'checkpoint';
  readonly data: Uint8Array;
  /** The SHA-256 of all pieces in the last one, and otherwise empty. */
  readonly digest: string;
}

/** One message of a round, in which a replica copies records and then the checkpoint after them. */
export type LogPart = LogBlocks | CheckpointPart;

export interface RoundRequest {
  readonly group: GroupId;
  readonly after: LogIndex;
  /** The round may end earlier. */
  readonly through: LogIndex;
}

export interface RoundEnd {
  readonly checkpoint: Checkpoint;
  /** Whether the sender has no later checkpoint in the requested range. */
  readonly isLast: boolean;
}

/** How a stored log sends and receives committed records in bulk. */
export interface LogCopies {
  /** Chooses the stored checkpoint at which a round ends, if there is any in this range. */
  roundEnd(after: LogIndex, through: LogIndex): Promise<RoundEnd | undefined>;
  /** Reads from `from` to `last`, which is at most `to`. Rejects like `GroupLog.read`. */
  readBlocks(from: LogIndex, to: LogIndex): Promise<{ readonly blocks: LogBlocks; readonly last: LogIndex }>;
  /** Starts to stage the records after the durable log. The previous copy must have been discarded. */
  begin(): LogCopy;
}

/** Records from a peer that are staged beside the log, until {@link PersistRequest.copy} appends them. */
export interface LogCopy {
  readonly tail: LogTail;
  /** The terms, configurations and total size of the records, once the copy is finished. */
  readonly termStarts: readonly TermStart[];
  readonly memberships: readonly IndexedMembership[];
  readonly bytes: number;
  /** Stays false after the write if a purge or retention has interfered. The copy must then be repeated. */
  readonly isInstalled: boolean;
  /** Rejects with DATA_LOSS unless the records are intact and continue the log. */
  add(blocks: LogBlocks): Promise<void>;
  /** Makes the staged records durable. Rejects with DATA_LOSS unless they end at the checkpoint. */
  finish(checkpoint: Checkpoint): Promise<void>;
  /** Deletes what has not been installed. Must be called in any case. */
  discard(): Promise<void>;
}

/** The encoded state machine after applying the record at `index`. */
export interface IndexedState {
  readonly index: LogIndex;
  readonly state: Uint8Array;
}

/** The part of a state machine kind that storage needs: creating an initial state and decoding a stored one. */
export type StoredMachine = Pick<MachineKind<never, StateMachine>, 'initial' | 'decode'>;

/** The state machine kinds that this version supports, keyed by the name stored on disk. */
export type MachineKinds = Readonly<Record<string, StoredMachine>>;

/** The state of a Raft group's log after it was opened and verified. */
export interface RecoveredGroup {
  readonly hardState: HardState;
  /** The position just before the first retained record. Its index is 0 until the log is compacted. */
  readonly begin: LogTail;
  readonly tail: LogTail;
  /** The first index of each term after `begin`, in ascending order. */
  readonly termStarts: readonly TermStart[];
  /** The configurations, in index order. The first is the one in effect at `begin`. */
  readonly memberships: readonly IndexedMembership[];
  /** An index known to be committed, at least as high as the one that the previous run recorded. */
  readonly commitIndex: LogIndex;
  /** The encoded state machine at `commitIndex`. */
  readonly state: Uint8Array;
  /** Identifies this log's history, as 32 hexadecimal digits. */
  readonly incarnation: string;
  /** The kind of state machine that the group runs. */
  readonly machine: string;
  /** The last entry of an earlier replica's log on this node. See {@link GroupDirectory.retireGroup}. */
  readonly deletedLog?: LastEntry | undefined;
  /** The replica id. Absent for this node's original replica. */
  readonly replica?: number | undefined;
}

/** The log of one Raft group, for reading. Writing is node-wide: {@link Storage.persist}. */
export interface GroupLog {
  readonly recovered: RecoveredGroup;
  /** If absent, the replica catches up through appends alone. */
  readonly copies?: LogCopies;
  /**
   * Reads and verifies the persisted records from `from` to `to` inclusive that fit in `maxBytes`, but at least one.
   * Throws DATA_LOSS on corruption, and POSITION_REMOVED if `from` is before the start of the log.
   */
  read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]>;
  /** Returns the index of the persisted record that contains `counter`, or undefined if there is none. */
  indexOfCounter(counter: Counter): Promise<LogIndex | undefined>;
  /** Returns the index of the first persisted record at or after a time, or undefined if there is none. */
  indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined>;
  /**
   * Returns the first index from which the persisted event records total at most `maxBytes`, or undefined if the whole
   * log fits. After a truncation, the result may exceed the limit by the size of one short read.
   */
  indexOfBytes(maxBytes: number): Promise<LogIndex | undefined>;
  /** The size of the persisted event records from a retained record on. */
  eventBytesFrom(index: LogIndex): Promise<number>;
  /** The total size of the stored records. */
  readonly storedBytes: number;
  /**
   * Returns the highest index up to `index` through which the log can be compacted, or its current start. Records are
   * deleted in whole segments, and the first remaining segment must have a checkpoint.
   */
  cutPoint(index: LogIndex): LogIndex;
  /**
   * Allows the log to be compacted up to an applied record inside a segment, if the log after that record is small
   * enough to copy. Rejects like `read`.
   */
  addCutPoint?(index: LogIndex): Promise<void>;
  /**
   * Returns the checkpoint that a log starting after `index` needs. `index` must be the start of this log or a cut
   * point. Throws POSITION_REMOVED if it was deleted, and DATA_LOSS if it is corrupt and cannot be rebuilt.
   */
  checkpointAt(index: LogIndex): Promise<Checkpoint>;
  /**
   * Returns the first index from `from` on that precedes a segment without a checkpoint. The state must be stored after
   * applying it. It is reported before any later record becomes durable, so a caller that applies only durable records
   * cannot miss it.
   */
  checkpointDue(from: LogIndex): LogIndex | undefined;
  /**
   * Records the commit index, which is stored with the next write of the log's marker file. `index` must be locally
   * durable. Never blocks.
   */
  recordCommitIndex(index: LogIndex): void;
}

/** The erased data that a replica has not purged yet, and must hide. */
export interface Redaction {
  /** The index of the last erasure record that this redaction covers. */
  readonly through: LogIndex;
  readonly counters: CounterSet;
  /** Returns records as they will be after the purge. Returns a promise if that takes more than a time slice. */
  apply(records: readonly LogRecord[]): LogRecord[] | Promise<LogRecord[]>;
}

/** Undefined if there is nothing to hide. It is a promise only while new erasures are being loaded. */
export type CurrentRedaction = Redaction | undefined | Promise<Redaction | undefined>;

/** A Raft group to create on this node. */
export interface NewGroup {
  readonly group: GroupId;
  /** Identifies this log's history, as 32 hexadecimal digits. */
  readonly incarnation: string;
  /** The kind of state machine that it runs, as a key of {@link MachineKinds}. */
  readonly machine: string;
  /** The initial membership, in effect before the first record. */
  readonly membership: Membership;
}

/** The durable state of all Raft groups of a node. After a failed write, all calls fail and the node must stop. */
export interface Storage {
  /** Resolves when everything is fsynced. Calls are executed in order. */
  persist(requests: readonly PersistRequest[]): Promise<void>;
  group(id: GroupId): GroupLog;
  close(): Promise<void>;
}

/** Storage in which Raft groups can be created and deleted. */
export interface GroupDirectory {
  /** Absent if this storage cannot detect corruption. */
  readonly quarantine?: ReplicaQuarantine;
  /** Returns the ids in ascending order. */
  groups(): readonly GroupId[];
  /** Creates an empty Raft group, durably and atomically. */
  createGroup(created: NewGroup): Promise<unknown>;
  /**
   * Deletes the log of a Raft group that continues on other nodes, and keeps a tombstone. A later replica on this node
   * inherits its term, its vote and the position of its last entry.
   */
  retireGroup(id: GroupId): Promise<void>;
  /** Returns the Raft groups that have a tombstone. */
  retiredGroups(): readonly GroupId[];
  /** Deletes all data of a deleted Raft group, including its tombstone. A crash leaves the whole log or none of it. */
  removeGroup(id: GroupId): Promise<void>;
}

/** A replica that was quarantined on this node, and whose replacement does not vote yet. */
export interface QuarantineNote {
  readonly reason: string;
  /** The directory that holds the quarantined files. Empty if unknown. */
  readonly path: string;
  /** Unix time in milliseconds, or 0 if unknown. */
  readonly atMs: number;
}

export interface QuarantineListener {
  /** Called before a replica's files are closed. */
  stop?(group: GroupId): void;
  /** Called once the replica can be replaced. */
  gone(group: GroupId, corruption: FlotillaError): void;
}

/** Storage that takes a corrupt replica out of service. `GroupDirectory.createGroup` then creates its replacement. */
export interface ReplicaQuarantine {
  readonly notes: ReadonlyMap<GroupId, QuarantineNote>;
  /** Quarantines a replica in the background if `error` reports corruption. Returns false if the node must stop. */
  contain(group: GroupId, error: unknown): boolean;
  /** Whether a replica is being quarantined, and may not have a note yet. */
  isMarkedCorrupt(group: GroupId): boolean;
  listen(listener: QuarantineListener): void;
  /** Deletes a replica's quarantine note once its replacement has become a voter. The quarantined files stay. */
  release(group: GroupId): Promise<void>;
}

/** Storage that can restore a Raft group from elsewhere, alongside its existing ones. */
export interface GroupRestoring {
  /** The records are also indexed, so they must only be appended. */
  restoreGroup(created: NewGroup): Promise<UnfinishedGroup>;
}

/** A Raft group being restored. It exists only after `finish`, and an earlier crash leaves no trace of it. */
export interface UnfinishedGroup {
  /** Like `Storage.persist`, for this Raft group. A failure affects only this group. */
  persist(write: Omit<PersistRequest, 'group'>): Promise<void>;
  /** Makes the Raft group durable. All written records count as committed. */
  finish(): Promise<void>;
  /** Deletes everything written so far. */
  abandon(): Promise<void>;
}

/** Sends messages to other nodes. It never waits for the receiver, and any message may be lost. */
export interface PeerTransport {
  /** Returns false if the message was dropped, for example because the link is down. Only appends have `records`. */
  send(to: ActorId, group: GroupId, message: Message, records: readonly LogRecord[]): boolean;
}

/** Forwards commands to leaders on other nodes. */
export interface CommandTransport<C extends Command> {
  /**
   * Sends a command to the leader. Rejects with NOT_LEADER, NO_LEADER, SHUTTING_DOWN or TOO_MANY_REQUESTS if it was
   * definitely not proposed, and with OUTCOME_UNKNOWN if that is uncertain.
   */
  forward(to: ActorId, group: GroupId, command: C): Promise<Proposed>;
}

/** Adds the node-level messages that belong to no Raft group. */
export interface GroupsTransport extends PeerTransport {
  /** Sends a clock request or response, if the link is open. */
  sendClock(to: ActorId, message: ClockMessage): void;
  /** Sends a node heartbeat, if the link is open. */
  heartbeat(to: ActorId): void;
  /** Fetches one round of a copy, and waits for `take` before each further part. Rejects if it fails or on `signal`. */
  copyLog?(
    from: ActorId,
    request: RoundRequest,
    take: (part: LogPart) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void>;
}

/**
 * The state of the link to a peer. `closed` means that it was lost and is reconnecting. `refused` means that the peer's
 * host refused the connection, so its process is not running. A pause or a partition never causes `refused`.
 */
export type LinkState = 'open' | 'closed' | 'refused';

/** The events that peer links deliver to a node's Raft groups. */
export interface GroupsEvents {
  /** Called when traffic arrives from a node, before its messages are delivered. */
  onHeard(from: ActorId): void;
  onMessage(from: ActorId, group: GroupId, message: Message, records: readonly LogRecord[]): void;
  /** Returns the node that the Raft group's local log maps this actor id to, or undefined if there is none. */
  configuredNode(group: GroupId, actor: ActorId): NodeInstance | undefined;
  onClock(from: ActorId, message: ClockMessage): void;
  onLink(peer: ActorId, state: LinkState): void;
  /**
   * Serves committed records to a member whose copy is corrupt. Returns no records if `from` was deleted or is not
   * known to be committed, or if this replica has not applied `erasureIndex`, the member's last erasure.
   */
  onFetch(group: GroupId, from: LogIndex, to: LogIndex, erasureIndex?: LogIndex): Promise<LogRecord[]>;
  /** Serves one round of a copy. Yields nothing if this node lacks the first record, or a checkpoint in the range. */
  onCopy(request: RoundRequest): AsyncIterable<LogPart>;
}

/** Fetches records from other nodes to repair the local copy. */
export interface RecordSource {
  /** Whether there are no other members. */
  readonly isAlone: boolean;
  /**
   * Fetches consecutive committed records from `from` up to `to`, as many as fit in one message. Returns no records if
   * no reachable node has the record at `from`. Each record is verified individually, but the caller must check that
   * they continue its log.
   */
  fetch(group: GroupId, from: LogIndex, to: LogIndex, erasureIndex?: LogIndex): Promise<readonly LogRecord[]>;
}

/** A Raft group's source of time and timers. Tests simulate it. */
export interface Clock {
  /** Set if all members share this wall clock and it is never wrong, as in a test cluster, so it needs no checks. */
  readonly isExact?: boolean | undefined;
  /** A separate clock for retries, schedules and retention, which a test can advance without disturbing Raft. */
  readonly streamClock?: Clock | undefined;
  /** Whether the event loop has had little time to spare recently. Absent if the time is simulated. */
  readonly isBusy?: (() => boolean) | undefined;
  /** Monotonic time in milliseconds, for measuring timeouts. */
  nowMs(): number;
  /** This machine's wall clock, in Unix milliseconds. It may be wrong, so decisions use `GroupTime` instead. */
  utcMs(): number;
  after(delayMs: number, run: () => void): Timer;
  /** Runs `run` after the I/O that has already arrived is processed. */
  soon(run: () => void): void;
}

export interface Timer {
  cancel(): void;
}

/** Receives a Raft group's events for telemetry. Methods are called on the hot path, and must be fast and not throw. */
export interface GroupObserver {
  roleChanged(role: string, term: number, leader: ActorId | undefined): void;
  campaigned(): void;
  /** A write was fsynced. */
  persisted(seconds: number, records: number): void;
  /** A batch that this leader proposed was committed. */
  committed(seconds: number): void;
  outcomeUnknown(batches: number): void;
  /** A duplicate batch was detected and acknowledged with its original ids. */
  knownAgain?(): void;
  /**
   * Called when the replica has stopped because it has diverged from its leader. Without this method, a divergence
   * fails an assertion, as the simulator requires.
   */
  diverged?(divergence: Divergence): void;
  /** Blocks of this size are about to be staged for a copy. */
  copying?(bytes: number): void;
  /** Records of this total size were copied from a peer, and the log now ends at `tail`. */
  copied?(from: ActorId, tail: LogTail, bytes: number): void;
  /** A copy from this peer failed. Another peer or appends take over. */
  copyFailed?(from: ActorId, error: FlotillaError): void;
  /** Log compaction failed and will be retried. */
  cutFailed?(error: FlotillaError): void;
  /**
   * A record was appended to this node's log, replacing any records from its index on. The simulator uses this to check
   * the log.
   */
  appended?(record: LogRecord): void;
  /** A snapshot replaced the log, which now starts after `before`. The simulator uses this to check the log. */
  replaced?(before: LogTail): void;
}

/** A leader's log contradicts a record that is committed on this replica. */
export interface Divergence {
  readonly leader: ActorId;
  /** A record at which the logs differ. */
  readonly index: LogIndex;
  /** This replica's commit index. */
  readonly commitIndex: LogIndex;
}

/**
 * A structured logger, implemented in `src/telemetry`. `fields` become keys of the log line, and must not use the
 * reserved keys `time`, `level`, `module`, `actor` or `msg`. Pass an error as `error`.
 */
export interface Logger {
  /** Details that matter only for troubleshooting. */
  debug(fields: Record<string, unknown>, message: string): void;
  /** Normal events that an operator wants recorded, such as starts, elections and link changes. */
  info(fields: Record<string, unknown>, message: string): void;
  /** A problem from which the node recovers automatically. */
  warn(fields: Record<string, unknown>, message: string): void;
  /** A problem that needs an operator. */
  error(fields: Record<string, unknown>, message: string): void;
}
