import { advanced, FlotillaError, type GroupId, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import { type Checkpoint, type LogRecord, plainSizeOf, sha256Hex } from '../../codecs/index.ts';
import type { MachineKind, StateMachine } from '../../state-machines/index.ts';
import type { Inbox } from '../inbox.ts';
import type { Clock, GroupLog, IndexedState, RecoveredGroup, Storage } from '../ports.ts';
import { IndexWaiters } from '../requests/waiters.ts';
import type { CachedLog } from './cached-log.ts';

/** The time that a replica may spend on its backlog before it yields to the event loop. */
const SLICE_MS = 5;
/** This many unapplied records are normal for a follower, and are applied without a pause. */
const ROUTINE_BACKLOG = 16;

/** A checkpoint being encoded. It captures the state at `index`, even if more records are applied meanwhile. */
interface Encoding {
  readonly index: LogIndex;
  readonly steps: Generator<void, Uint8Array>;
}

export interface AppliedStateOptions<M extends StateMachine> {
  readonly group: GroupId;
  readonly inbox: Inbox;
  readonly log: Pick<CachedLog, 'hot' | 'read'>;
  readonly stored: Pick<GroupLog, 'checkpointDue'> & { readonly recovered: Pick<RecoveredGroup, 'state'> };
  readonly storage: Pick<Storage, 'persist'>;
  readonly clock: Pick<Clock, 'soon' | 'nowMs'>;
  readonly kind: Pick<MachineKind<never, M>, 'decode'>;
}

/**
 * Applies this node's log to the state machine. A record is applied once it is committed and locally durable, so a
 * crash cannot undo it. Applying also continues past the end of a segment only after storage knows where the next
 * segment starts, so that the next segment gets its checkpoint.
 */
export class AppliedState<M extends StateMachine> {
  private readonly options: AppliedStateOptions<M>;
  /** The total size of the records applied since startup. */
  appliedBytes = 0;
  /** Installing a snapshot replaces the object. */
  machine: M;
  appliedIndex: LogIndex;
  /** The index of the last durable checkpoint. The log can be compacted up to it. */
  durableCheckpointIndex: LogIndex;
  private readonly waiters: IndexWaiters;
  private settledIndex: LogIndex;
  /** Set while the next records are read from disk, or wait for the next time slice. */
  private isWaiting = false;
  private mayPause = false;
  /** The time used since the last pause. It spans turns, because one event loop iteration can have many. */
  private usedMs = 0;
  /** The index of the last checkpoint that was started. */
  private checkpointIndex: LogIndex;
  private encoding: Encoding | undefined;

  constructor(options: AppliedStateOptions<M>) {
    this.options = options;
    this.machine = options.kind.decode(options.stored.recovered.state);
    const { appliedIndex } = this.machine;
    this.appliedIndex = appliedIndex;
    this.waiters = new IndexWaiters(appliedIndex);
    this.settledIndex = appliedIndex;
    this.checkpointIndex = appliedIndex;
    this.durableCheckpointIndex = appliedIndex;
  }

  /** Resolves when `index` has been applied. Rejects with SHUTTING_DOWN if the node stops. */
  reached(index: LogIndex): Promise<void> {
    return this.waiters.reached(index);
  }

  /** Like {@link reached}, but for an entry that this node proposed, so it rejects with OUTCOME_UNKNOWN. */
  reachedByProposal(index: LogIndex): Promise<void> {
    return this.waiters.reachedByProposal(index);
  }

  /** See `IndexWaiters.limitTo`. */
  limitWaitsTo(index: LogIndex | undefined): void {
    this.waiters.limitTo(index);
  }

  /**
   * Applies records up to `index`, which must be committed and locally durable. With `mayPause`, it applies a backlog
   * in time slices, each of which is followed by a turn.
   */
  advance(index: LogIndex, mayPause = false): void {
    this.mayPause = mayPause;
    this.settledIndex = index;
    while (!this.isWaiting && this.appliedIndex < index) this.applySome();
    this.waiters.advance(this.appliedIndex);
  }

  /** Decodes a snapshot's state without installing it. Throws if it is corrupt or from a newer version. */
  decode({ before, state }: Checkpoint): M {
    const machine = this.options.kind.decode(state);
    if (machine.appliedIndex === before.index) return machine;
    throw new FlotillaError(
      'DATA_LOSS',
      `a snapshot of ${before.index} holds the state as of ${machine.appliedIndex}: its log is corrupt`,
    );
  }

  /** Installs the state of a snapshot that has replaced the log, or of a copy that has extended it. */
  replaceWith(machine: M): void {
    this.machine = machine;
    this.appliedIndex = machine.appliedIndex;
    this.encoding = undefined;
    this.checkpointIndex = machine.appliedIndex;
    this.durableCheckpointIndex = machine.appliedIndex;
    this.waiters.advance(machine.appliedIndex);
  }

  stop(): void {
    this.encoding = undefined;
    this.waiters.stop();
  }

  private applySome(): void {
    const from = logIndex(this.appliedIndex + 1);
    const records = this.options.log.hot(from, this.nextStop(), LIMITS.readChunkBytes);
    if (records === undefined) void this.applyStored(from);
    else this.apply(records);
  }

  /** Starts a checkpoint if one is due, and returns the last index to apply before checking again. */
  private nextStop(): LogIndex {
    const { appliedIndex } = this;
    const { stored } = this.options;
    if (appliedIndex > this.checkpointIndex && stored.checkpointDue(appliedIndex) === appliedIndex)
      this.encodeCheckpoint();
    const due = stored.checkpointDue(logIndex(appliedIndex + 1));
    return logIndex(Math.min(this.settledIndex, due ?? this.settledIndex));
  }

  private encodeCheckpoint(): void {
    // Finish the previous checkpoint first, because checkpoints must be stored in log order.
    while (this.encoding !== undefined) this.encodeStep(this.encoding);
    const { machine, appliedIndex } = this;
    this.checkpointIndex = appliedIndex;
    const steps = machine.encodeInSteps?.();
    if (steps === undefined) {
      void this.store({ index: appliedIndex, state: machine.encode() });
      return;
    }
    this.encoding = { index: appliedIndex, steps };
    this.continueEncoding(this.encoding);
  }

  /** Encodes one step per turn, so that a large state does not block the Raft group. */
  private continueEncoding(encoding: Encoding): void {
    // This encoding is obsolete if the start of a later checkpoint has already completed it, a snapshot has replaced
    // the log, or the Raft group has stopped.
    if (this.encoding !== encoding) return;
    this.encodeStep(encoding);
    const { clock, inbox } = this.options;
    if (this.encoding === encoding) clock.soon(() => inbox.post(() => this.continueEncoding(encoding)));
  }

  private encodeStep({ index, steps }: Encoding): void {
    const { done, value } = steps.next();
    if (done !== true) return;
    this.encoding = undefined;
    void this.store({ index, state: value });
  }

  /** Never rejects. */
  private async store(checkpoint: IndexedState): Promise<void> {
    const { group, storage, inbox } = this.options;
    try {
      await storage.persist([{ group, records: [], checkpoint }]);
    } catch (error) {
      inbox.fail(error);
      return;
    }
    inbox.post(() => {
      this.durableCheckpointIndex = logIndex(Math.max(this.durableCheckpointIndex, checkpoint.index));
    });
  }

  /** Never rejects. */
  private async applyStored(from: LogIndex): Promise<void> {
    const { log, inbox } = this.options;
    const { machine } = this;
    this.isWaiting = true;
    try {
      const records = await log.read(from, this.nextStop(), LIMITS.readChunkBytes);
      this.resume(machine, records);
    } catch (error) {
      inbox.post(() => {
        this.isWaiting = false;
        if (machine === this.machine) throw error;
      });
    }
  }

  private resume(machine: M, records: readonly LogRecord[]): void {
    this.options.inbox.post(() => {
      this.isWaiting = false;
      // Skip the records if a snapshot has replaced the state meanwhile.
      if (machine === this.machine) this.apply(records);
      this.waiters.advance(this.appliedIndex);
    });
  }

  private apply(records: readonly LogRecord[]): void {
    const { appliedIndex, machine } = this;
    const { clock } = this.options;
    for (const record of records) {
      const isTimed = this.mayPause && this.settledIndex - record.index >= ROUTINE_BACKLOG;
      if (isTimed && this.usedMs >= SLICE_MS) {
        this.usedMs = 0;
        this.isWaiting = true;
        clock.soon(() => this.resume(machine, records.slice(records.indexOf(record))));
        return;
      }
      const startMs = isTimed ? clock.nowMs() : 0;
      machine.apply(record, sha256Hex);
      this.appliedIndex = machine.appliedIndex;
      this.appliedBytes += plainSizeOf(record);
      if (isTimed) this.usedMs += clock.nowMs() - startMs;
    }
    advanced(appliedIndex, this.appliedIndex, 'applying committed records');
  }
}
