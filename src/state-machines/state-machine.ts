import type { ActorId, Counter, CounterSet, FlotillaError, LogIndex, Term } from '../base/index.ts';
import type { RecordKind } from './record-kinds.ts';

/** The fields of a committed record that a state machine needs. `LogRecord` in src/codecs satisfies it. */
export interface CommittedRecord {
  readonly kind: RecordKind;
  readonly index: LogIndex;
  readonly term: Term;
  readonly firstCounter: Counter;
  readonly eventCount: number;
  /** Log time, UTC milliseconds. */
  readonly timeMs: number;
  readonly payload: Uint8Array;
}

/**
 * Returns the SHA-256 of some bytes in hexadecimal. State machines cannot import Node.js modules, so their callers pass
 * this function in.
 */
export type Sha256 = (bytes: Uint8Array) => string;

/** A proposal to a Raft group. Each state machine extends it with its own fields. */
export interface Command {
  readonly kind: RecordKind;
  /** The node that accepted the command. */
  readonly actor: ActorId;
  readonly payloadBytes: number;
  /** The bytes that compression saves. They count towards the size limit of an entry. */
  readonly savedBytes?: number;
  readonly eventCount: number;
  /** Whether the command is appended regardless of the state, without any lookup. */
  readonly isUnconditional?: boolean;
  /** Whether a leader with a full disk accepts this command, unlike others of its kind. A majority must have space. */
  readonly isTakenUnderPressure?: boolean;
  /** Whether it holds only a consumer group's progress, which a leader that is low on space accepts. */
  readonly isProgress?: boolean;
  /** Overrides the record's log time, in UTC milliseconds. Defaults to the time of the append. */
  readonly appendedMs?: number;
}

/** The position of a committed command. */
export interface Proposed {
  /** The counter of its first event, or of the next event if it has none. */
  readonly firstCounter: Counter;
  /** The node that accepted the command. For a retried batch, the node that accepted the first attempt. */
  readonly actor: ActorId;
  readonly index: LogIndex;
  readonly term: Term;
  /** Set if the command was not appended, because the one at this position has the same idempotency key. */
  readonly isDuplicate?: true;
}

/**
 * The leader's decision on a command. `wait` means that the outcome depends on an uncommitted record, so the command
 * must be decided again once that record is applied. `isCertain` marks a rejection that holds even on a stale leader.
 * Other rejections depend on something being absent, and are valid only while a majority still follows the leader.
 */
export type Decision =
  | { readonly kind: 'append' }
  | { readonly kind: 'wait'; readonly index: LogIndex }
  | { readonly kind: 'known'; readonly place: Proposed }
  | { readonly kind: 'refuse'; readonly error: FlotillaError; readonly isCertain: boolean };

/**
 * Decides which commands a leader appends during one term, based on the applied state and the records appended since.
 * The response to a command that is not appended depends only on committed records.
 */
export interface Admission<C extends Command, M> {
  decide(command: C, machine: M): Decision;
  /** Called after the command is appended to the log. */
  appended(command: C, place: CommandPosition): void;
  /** Called after the records up to `index` are applied. */
  applied(index: LogIndex): void;
}

/** The position of a command in the leader's log. */
export interface CommandPosition {
  readonly index: LogIndex;
  /** The counter of its first event, or of the next event if it has none. */
  readonly firstCounter: Counter;
}

/** The first event counter and the timestamp for the commands of a record. */
export interface RecordPosition {
  readonly firstCounter: Counter;
  /** UTC milliseconds. */
  readonly timestampMs: number;
}

/**
 * A replicated state machine. Nodes that have applied the same committed records have the same state, so it must not
 * depend on clocks, randomness or node configuration.
 */
export interface StateMachine {
  /** The index of the last applied record, or 0 if there is none. */
  readonly appliedIndex: LogIndex;
  /**
   * The log may be compacted up to this index. Only lagging members need those records, and they can use a snapshot.
   */
  readonly expendableIndex: LogIndex;
  /** Applies the next committed record. Throws UPGRADE_NEEDED if a newer version wrote it. */
  apply(record: CommittedRecord, sha256: Sha256): void;
  /** Removes the data that an erasure would remove, and returns whether there was any. */
  purge?(sha256: Sha256, records?: CounterSet, keepsErrors?: boolean): boolean;
  /** The last record that erased data, or 0. */
  readonly erasureIndex?: LogIndex;
  /** Serializes the state. Equal states produce identical bytes. */
  encode(): Uint8Array;
  /**
   * Like `encode`, but yields every millisecond or two. The result is the state at the first step, even if records are
   * applied between steps. State machines whose state is always small omit it.
   */
  encodeInSteps?(): Generator<void, Uint8Array>;
}

/** Defines how to create a state machine and how to encode its commands as records. */
export interface MachineKind<C extends Command, M extends StateMachine> {
  /** The name stored in the Raft group's files. */
  readonly name: string;
  /** Creates the state of an empty log. */
  initial(): M;
  /**
   * The inverse of `encode`. The checksum must already be verified. Throws UPGRADE_NEEDED if a newer version wrote the
   * bytes.
   */
  decode(bytes: Uint8Array): M;
  /** Creates the admission control for a leader's new term. */
  admission(term: Term): Admission<C, M>;
  /** Writes the payload of a record. Only a shared kind can have more than one command. */
  write(payload: Uint8Array, commands: readonly C[], place: RecordPosition): void;
}
