import type { ActorId, Counter, FlotillaError, GroupId, LogIndex, Seat, TimeBound } from '../base/index.js';
import type { Command, MachineKind, Proposed, StateMachine } from '../machine/index.js';
import type { HardState, LastEntry, Message, TermStart } from '../raft/index.js';
import type { Checkpoint, ClockMessage, IndexedMembership, LogRecord, LogTail, Membership } from '../wire/index.js';

/**
 * One group's share of a write. Applied in this order: hard state, checkpoint, snapshot,
 * truncate, append, cut; a log with a later term than its hard state is damage.
 */
export interface PersistRequest {
  readonly group: GroupId;
  /** The log is replaced by an empty one that builds on this. A crash leaves the old one or the new. */
  readonly snapshot?: Checkpoint | undefined;
  /** Remove every record above this index first. */
  readonly truncateAfter?: LogIndex | undefined;
  /** Consecutive records; the first follows the log's (truncated) end. */
  readonly records: readonly LogRecord[];
  readonly hardState?: HardState | undefined;
  /** Give up the records up to this one: a {@link GroupLog.cutPoint}. */
  readonly cutThrough?: LogIndex;
  /** Of the segment that {@link GroupLog.checkpointDue} has named. */
  readonly checkpoint?: IndexedState;
}

/** The encoded state of what runs on the group, when the record of this index was the last to be applied. */
export interface IndexedState {
  readonly index: LogIndex;
  readonly state: Uint8Array;
}

/** What runs on a group, as far as its storage goes: it makes states of records and of encoded states. */
export type StoredMachine = Pick<MachineKind<never, StateMachine>, 'initial' | 'decode'>;

/** The kinds of state machine that this version knows, by the names that the groups' files give them. */
export type MachineKinds = Readonly<Record<string, StoredMachine>>;

/** What a group's log was found to hold when it was opened and verified. */
export interface RecoveredGroup {
  readonly hardState: HardState;
  /** What stands before the first record: index 0 until something is dropped. */
  readonly begin: LogTail;
  readonly tail: LogTail;
  /** The first index of each term above `begin`, ascending. */
  readonly termStarts: readonly TermStart[];
  /** Configurations in force, ascending by index; the first is the one as of `begin` or before. */
  readonly memberships: readonly IndexedMembership[];
  /** An index known to be committed: at least what the last run had noted. */
  readonly commitIndex: LogIndex;
  /** The encoded state of what runs on the group, as of `commitIndex`. */
  readonly state: Uint8Array;
  /** 32 hexadecimal digits. */
  readonly incarnation: string;
  /** The kind of state machine that the group runs. */
  readonly machine: string;
  /** Where the log of an earlier replica on this node ended: see {@link GroupFolder.retireGroup}. */
  readonly deletedLog?: LastEntry | undefined;
  /** The replica id. Absent for this node's original replica. */
  readonly replica?: number | undefined;
}

/** The log of one Raft group, for reading. Writing is node-wide: {@link Storage.persist}. */
export interface GroupLog {
  readonly recovered: RecoveredGroup;
  /**
   * Persisted records from `from` to `to` (both included), verified; as many
   * as fit into `maxBytes`, at least one. Throws DATA_LOSS on damage, and
   * POSITION_REMOVED where `from` lies before the log's begin.
   */
  read(from: LogIndex, to: LogIndex, maxBytes: number): Promise<LogRecord[]>;
  /** Index of the persisted events record that holds `counter`; undefined where there is none. */
  indexOfCounter(counter: Counter): Promise<LogIndex | undefined>;
  /** Index of the first persisted record at or behind a time; undefined where there is none. */
  indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined>;
  /**
   * Index of the first persisted record from which on all records with events
   * have at most so many bytes together; undefined where all of the log's have.
   * Where something was truncated, too many by what one short read brings.
   */
  indexOfBytes(maxBytes: number): Promise<LogIndex | undefined>;
  /** Of the records that are stored. */
  readonly storedBytes: number;
  /**
   * The last place at or below `index` where the log can be made to begin, or where it begins:
   * records are given up by whole segments, up to one that has its checkpoint.
   */
  cutPoint(index: LogIndex): LogIndex;
  /** Makes an applied record a cut point, if the log after it is small enough to be copied. Rejects as a read does. */
  addCutPoint?(index: LogIndex): Promise<void>;
  /**
   * All that a log which begins after `index` builds on. `index` is where this
   * log begins, or a cut point of it; POSITION_REMOVED where it was given up.
   * Throws DATA_LOSS where it is damaged and can't be made again.
   */
  checkpointAt(index: LogIndex): Promise<Checkpoint>;
  /**
   * The record behind which the state has to be stored next, from `from` on: the
   * first one before a segment that has no checkpoint. A record behind it becomes
   * durable only when this tells of it, so who applies what is durable never goes
   * past it unawares.
   */
  checkpointDue(from: LogIndex): LogIndex | undefined;
  /** Lets the next marker tell how far the log is known to be committed; `index` is durable here. Never waits. */
  noteCommitted(index: LogIndex): void;
}

/** A group that a node begins to keep. */
export interface NewGroup {
  readonly group: GroupId;
  /** 32 hexadecimal digits. */
  readonly incarnation: string;
  /** The kind of state machine that it runs: a name among {@link MachineKinds}. */
  readonly machine: string;
  /** The membership in force before the first record. */
  readonly membership: Membership;
}

/**
 * Durable state of all of a node's groups. After the first failed write every
 * further call fails: the node must stop.
 */
export interface Storage {
  /** Resolves when everything is fsynced. Calls are carried out in order. */
  persist(requests: readonly PersistRequest[]): Promise<void>;
  group(id: GroupId): GroupLog;
  close(): Promise<void>;
}

/** Storage that groups come to and go from. */
export interface GroupFolder {
  /** Absent if this storage cannot detect corruption. */
  readonly quarantine?: ReplicaQuarantine;
  /** Ascending. */
  groups(): readonly GroupId[];
  /** Makes an empty group, durably: a crash leaves all of it, or nothing. */
  createGroup(created: NewGroup): Promise<unknown>;
  /**
   * Deletes the log of a group that goes on elsewhere, and keeps a tombstone: a later replica on this node begins with
   * its term and vote, and is told where its log ended.
   */
  retireGroup(id: GroupId): Promise<void>;
  /** The groups that have a tombstone. */
  retiredGroups(): readonly GroupId[];
  /** Gives up all that is stored of a group that has ended, its tombstone too. A crash leaves all of a log, or none. */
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
  gone(group: GroupId, damage: FlotillaError): void;
}

/** Storage that takes a corrupt replica out of service. `GroupFolder.createGroup` then creates its replacement. */
export interface ReplicaQuarantine {
  readonly notes: ReadonlyMap<GroupId, QuarantineNote>;
  /** Quarantines a replica in the background if `error` reports corruption. Returns false if the node must stop. */
  contain(group: GroupId, error: unknown): boolean;
  /** Whether a replica is being quarantined, and may not have a note yet. */
  isCondemned(group: GroupId): boolean;
  listen(listener: QuarantineListener): void;
  /** Deletes the note of a replica whose replacement votes. The quarantined files stay. */
  release(group: GroupId): Promise<void>;
}

/** Storage that takes in a group as it was elsewhere, beside those that it has. */
export interface GroupRestoring {
  restoreGroup(created: NewGroup): Promise<UnfinishedGroup>;
}

/** A group that is there once it is finished: a crash before leaves nothing of it. */
export interface UnfinishedGroup {
  /** As `Storage.persist`, of this group. Where it fails, only this group is lost. */
  persist(write: Omit<PersistRequest, 'group'>): Promise<void>;
  /** Durable when it resolves; all that was written counts as committed. */
  finish(): Promise<void>;
  /** Removes what was written. */
  abandon(): Promise<void>;
}

/** Messages to the other nodes. Nothing here waits for the receiver, and everything may be lost. */
export interface PeerTransport {
  /** False where the link is down: the message is dropped. `records` belong to an append. */
  send(to: ActorId, group: GroupId, message: Message, records: readonly LogRecord[]): boolean;
}

/** Commands to the leaders on other nodes. */
export interface CommandTransport<C extends Command> {
  /**
   * Hands a command to the leader. Rejects with NOT_LEADER, NO_LEADER, SHUTTING_DOWN or TOO_MANY_REQUESTS where it was
   * certainly not proposed, and with OUTCOME_UNKNOWN where that can't be said.
   */
  forward(to: ActorId, group: GroupId, command: C): Promise<Proposed>;
}

/** What a node says to another beside the messages of its groups. */
export interface GroupsTransport extends PeerTransport {
  /** Asks for the time, or tells it, where the link stands. */
  tellClock(to: ActorId, message: ClockMessage): void;
  /** Says that this node is alive, where the link stands. */
  heartbeat(to: ActorId): void;
}

/**
 * How a link to a peer stands: `open`; `closed` (lost, being dialled again);
 * `refused`: the peer's host answered that nothing listens there, so its
 * process is gone, unlike after a pause or a cut cable.
 */
export type LinkState = 'open' | 'closed' | 'refused';

/** What the links bring in for the groups of a node. */
export interface GroupsEvents {
  /** Something has come from this node; called before what came is handed on. */
  onHeard(from: ActorId): void;
  onMessage(from: ActorId, group: GroupId, message: Message, records: readonly LogRecord[]): void;
  /** The node that this node's log of the group means by an actor; undefined where it names none. */
  seatOf(group: GroupId, actor: ActorId): Seat | undefined;
  onClock(from: ActorId, message: ClockMessage): void;
  onLink(peer: ActorId, state: LinkState): void;
  /**
   * A member whose own copy is damaged wants committed records. None where `from` is not known to be committed here, or
   * was given up.
   */
  onFetch(group: GroupId, from: LogIndex, to: LogIndex): Promise<LogRecord[]>;
}

/** Has of other nodes what this one's copy has lost. */
export interface RecordSource {
  /** There are no other members. */
  readonly isAlone: boolean;
  /**
   * Consecutive committed records from `from` on, not beyond `to`, as many as
   * fit into a message; empty where nobody who can be reached has the first one.
   * Their envelopes are sound; that they continue what stands before them is for
   * the caller to check.
   */
  fetch(group: GroupId, from: LogIndex, to: LogIndex): Promise<readonly LogRecord[]>;
}

/** Time, as a group sees it; simulated in tests. */
export interface Clock {
  /** All members share this time of day and it is never wrong, as in a test cluster, so it needs no checks. */
  readonly isExact?: boolean | undefined;
  /** A separate clock for retries, schedules and retention, which a test can advance without disturbing Raft. */
  readonly streamClock?: Clock | undefined;
  /** Monotonic milliseconds: what time-outs are measured with. */
  nowMs(): number;
  /**
   * UTC milliseconds, as this machine's time of day says. It may be wrong: what counts is the time of a group,
   * GroupTime.
   */
  utcMs(): number;
  after(delayMs: number, run: () => void): Timer;
  /** Runs once the input that has already arrived was taken in. */
  soon(run: () => void): void;
}

export interface Timer {
  cancel(): void;
}

/** What a group tells of its work; telemetry counts it. Called on the hot path: must not throw and must be quick. */
export interface GroupObserver {
  roleChanged(role: string, term: number, leader: ActorId | undefined): void;
  campaigned(): void;
  /** A write group reached the disk. */
  persisted(seconds: number, records: number): void;
  /** A batch of this leader was committed. */
  committed(seconds: number): void;
  outcomeUnknown(batches: number): void;
  /** A batch was sent again, and answered with the ids that it has. */
  knownAgain?(): void;
  /** The replica has stopped. Without this method, a divergence fails an assertion, as the simulator requires. */
  diverged?(divergence: Divergence): void;
  /** The front of the log could not be given up; it is tried again. */
  cutFailed?(error: FlotillaError): void;
  /**
   * A record entered this node's log, in place of whatever stood at its index and above. For an observer that checks
   * the log: the simulator.
   */
  appended?(record: LogRecord): void;
  /** A snapshot took the log's place, which begins after this. For an observer that checks the log. */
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
 * What a module writes its log to; telemetry implements it. `fields` are
 * machine-readable and become keys of the line: not `time`, `level`, `module`,
 * `actor` or `msg`, which are the line's own. An error goes under `error`.
 */
export interface Logger {
  /** Steps that matter only while a fault is being looked for. */
  debug(fields: Record<string, unknown>, message: string): void;
  /** What an operator wants to have in the record: starts, elections, links. */
  info(fields: Record<string, unknown>, message: string): void;
  /** Something went wrong and the node helps itself. */
  warn(fields: Record<string, unknown>, message: string): void;
  /** Something is wrong and an operator has to act. */
  error(fields: Record<string, unknown>, message: string): void;
}
