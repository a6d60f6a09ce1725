import { FlotillaError, invalidArgument } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { CallbackFailure } from '../connection/resumable-read.ts';
import type { ApplicationCalls } from './application-calls.ts';
import { type Lease, Superseded } from './lease.ts';
import { counterOf, type Status } from './projection-info.ts';
import type { CheckpointStore } from './projection-options.ts';
import { isReplaying } from './replay.ts';
import { SqliteCheckpoint, UNFINISHED } from './sqlite-checkpoint.ts';

export type Work<Transaction> = ((transaction: Transaction) => unknown) | undefined;

/** Wraps all application code that runs for one batch. */
export type Around = (run: () => unknown) => unknown;

/** The position from which an epoch starts to read. */
export interface Start {
  readonly position: string;
  /** Whether the read model must be cleared first. */
  readonly isFresh: boolean;
}

/**
 * Coordinates the application's work with the checkpoint during one epoch. Errors from the application are thrown as a
 * CallbackFailure.
 */
export interface Checkpoints<Transaction> {
  locate(): Promise<Start>;
  /** Calls `reset`. The generation stays pending until the first {@link advance}. */
  clear(reset: Work<Transaction>): Promise<void>;
  advance(position: string, work?: Work<Transaction>, around?: Around, events?: number): Promise<void>;
  /** Throws Superseded if the checkpoint is no longer the one that this epoch wrote. */
  verify(): Promise<void>;
}

const DIRECTLY: Around = (run) => run();

/** Commits the checkpoint to Flotilla after the work. A crash between the two causes the work to be repeated. */
export class FlotillaCheckpoints implements Checkpoints<undefined> {
  private readonly lease: Lease;
  private readonly calls: ApplicationCalls;
  private readonly repeatLimit: number;

  /** A crash repeats at most `repeatLimit` events, or one batch. With 0, each batch waits for its commit. */
  constructor(lease: Lease, calls: ApplicationCalls, repeatLimit: number) {
    this.repeatLimit = repeatLimit;
    this.lease = lease;
    this.calls = calls;
  }

  async locate(): Promise<Start> {
    const { pending, checkpoint: position } = this.lease.status;
    return { position, isFresh: pending === 'create' || pending === 'rebuild' };
  }

  async clear(reset: Work<undefined>): Promise<void> {
    await this.perform(reset, DIRECTLY);
  }

  async advance(position: string, work?: Work<undefined>, around = DIRECTLY, events = 0): Promise<void> {
    const { lease } = this;
    const limit = lease.defersCommits ? this.repeatLimit : 0;
    if (lease.uncommittedEvents + events > limit) await lease.flush();
    await this.perform(work, around);
    const uncommitted = lease.uncommittedEvents + events;
    // Committing at half the limit usually keeps later batches from waiting.
    lease.commit(position, events, uncommitted >= limit / 2);
    if (uncommitted >= limit) await lease.flush();
  }

  /** Does nothing, because each renewal of the lease verifies this checkpoint. */
  async verify(): Promise<void> {
    this.lease.signal.throwIfAborted();
  }

  private async perform(work: Work<undefined>, around: Around): Promise<void> {
    const { lease, calls } = this;
    await lease.requireValid();
    if (work !== undefined) await calls.call(() => around(() => calls.complete(() => work(undefined))));
  }
}

/**
 * The stored format is INCARNATION:GENERATION:EPOCH:POSITION. The epoch keeps a value from recurring, even after a
 * rebuild.
 */
const STORED = /^([^:]+):(\d+):(\d+):(\d{25}|)$/;

type StoredCheckpoint = Pick<Status, 'incarnation' | 'generation' | 'epoch'> & { readonly position: string };

/** Parses the result of `load()`. Returns undefined if the store has no checkpoint yet. */
export function parseStored(stored: unknown): StoredCheckpoint | undefined {
  if ((stored ?? '') === '') return undefined;
  const [, incarnation, generation, epoch, position = ''] = (typeof stored === 'string' && STORED.exec(stored)) || [];
  if (incarnation !== undefined) return { incarnation, generation: Number(generation), epoch: Number(epoch), position };
  throw invalidArgument('checkpoint.load: must return the string that compareAndSet stored, or an empty string');
}

/** Whether a checkpoint was stored for this stream, or for the part of an ancestor that this stream shares. */
export function isOfHistory(stored: StoredCheckpoint, status: Status): boolean {
  if (stored.incarnation === status.incarnation) return true;
  const ancestor = ancestorOf(stored, status);
  return ancestor !== undefined && isShared(ancestor, stored.generation, stored.position);
}

/** Prefers Flotilla's copy of the same position, because the actor stored for a removed event is arbitrary. */
export function positionOf({ position }: StoredCheckpoint, status: Status): string {
  return counterOf(position) === counterOf(status.checkpoint) ? status.checkpoint : position;
}

/** A generation is a log index, so past the shared log the same number can stand for another rebuild. */
function isShared({ lastCounter, lastIndex }: proto.StreamAncestor, generation: number, position: string): boolean {
  return counterOf(position) <= lastCounter && generation <= lastIndex;
}

function ancestorOf({ incarnation }: StoredCheckpoint, { details }: Status): proto.StreamAncestor | undefined {
  return details.ancestry?.ancestors.find((each) => each.incarnation === incarnation);
}

/** The application's database has a checkpoint that does not belong to the projection's history. */
export class ForeignCheckpoint extends Error {
  constructor(status: Status, stored: StoredCheckpoint) {
    super(describeMismatch(status, stored));
  }
}

function describeMismatch(status: Status, stored: StoredCheckpoint): string {
  const { name } = status;
  const { incarnation, position } = stored;
  if (incarnation === parseStored(UNFINISHED)?.incarnation)
    return `the handler of projection "${name}" may have written outside its transaction; rebuild it`;
  const kept = ancestorOf(stored, status)?.lastCounter ?? Number.POSITIVE_INFINITY;
  return counterOf(position) > kept
    ? `projection "${name}" has handled events up to ${position}, but the stream was restored or recovered ` +
        `only up to counter ${kept}; rebuild it, or seek to that event to keep its data`
    : `projection "${name}" cannot use its stored checkpoint. If it shares its checkpoint name with ` +
        'another projection, give it a separate name. Otherwise, the checkpoint is from another stream or predates ' +
        `the last rebuild; rebuild it${position === '' ? '' : `, or seek to ${position} to keep its data`}`;
}

/**
 * Commits the checkpoint in the application's transaction. A copy is then committed to Flotilla, so that other
 * processes can read it.
 */
export class StoreCheckpoints<Transaction> implements Checkpoints<Transaction> {
  private readonly lease: Lease;
  private readonly calls: ApplicationCalls;
  private readonly store: CheckpointStore<Transaction> | SqliteCheckpoint<Transaction>;
  private stored = '';

  constructor(lease: Lease, calls: ApplicationCalls, store: StoreCheckpoints<Transaction>['store']) {
    this.lease = lease;
    this.calls = calls;
    this.store = store;
  }

  async locate(): Promise<Start> {
    const { lease } = this;
    this.stored = await this.load();
    // If the epoch is still current after the load, the loaded value cannot have been written by a successor.
    await lease.confirm();
    if (this.stored === '') await this.requireNotRenamed();
    const start = this.start();
    // The application's database is behind Flotilla's copy of the checkpoint, so it was restored from a backup. Correct
    // the copy before anything else can fail.
    if (lease.status.pending === '' && start.position < lease.status.checkpoint) {
      lease.commit(start.position);
      await lease.flush();
    }
    return start;
  }

  async clear(reset: Work<Transaction>): Promise<void> {
    if (this.stored !== '' && reset === undefined)
      throw invalidArgument(`reset: is required to rebuild projection "${this.lease.status.name}"`);
    await this.write('', reset, DIRECTLY);
  }

  async advance(position: string, work?: Work<Transaction>, around = DIRECTLY): Promise<void> {
    await this.write(position, work, around);
    this.lease.commit(position);
  }

  async verify(): Promise<void> {
    if ((await this.load()) !== this.stored) throw new Superseded('the stored checkpoint has changed');
  }

  private async load(): Promise<string> {
    return (await this.calls.call(() => this.store.load())) ?? '';
  }

  /** A generation belongs to one projection, so a row with it proves that the file already has the read model. */
  private async requireNotRenamed(): Promise<void> {
    const { store } = this;
    if (!(store instanceof SqliteCheckpoint)) return;
    const { name, incarnation, generation } = this.lease.status;
    const old = await this.calls.call(() => store.nameOf(`${incarnation}:${generation}:`));
    if (old !== '')
      throw invalidArgument(
        `checkpoint: the database has the checkpoint of projection "${name}" under the name "${old}"; ` +
          'use that name, or rebuild the projection',
      );
  }

  /** The first write of an epoch fences the previous instance. */
  private async write(position: string, work: Work<Transaction>, around: Around): Promise<void> {
    const { lease, store, stored } = this;
    const { generation, epoch, details } = lease.status;
    // Under its oldest incarnation, the checkpoint also stays valid if the same backup is restored again.
    const { incarnation } =
      details.ancestry?.ancestors.find((each) => isShared(each, generation, position)) ?? lease.status;
    const next = `${incarnation}:${generation}:${epoch}:${position}`;
    if (next === stored && work === undefined) return;
    await lease.requireValid();
    if (store instanceof SqliteCheckpoint) await this.commitToSqlite(store, next, work, around);
    else await this.commitToStore(store, next, work, around);
    this.stored = next;
  }

  private async commitToSqlite(
    store: SqliteCheckpoint<Transaction>,
    next: string,
    work: Work<Transaction>,
    around: Around,
  ): Promise<void> {
    const { calls, stored } = this;
    const outcome = await calls.call(() => around(() => store.commit(stored, next, work, calls.signal)));
    if (outcome === 'stale') throw new Superseded('the stored checkpoint has changed');
    if (outcome === 'escaped')
      throw invalidArgument(
        'handler: with SQLite, neither it nor reset may return a promise or end the transaction; ' +
          `fix that, and then rebuild projection "${this.lease.status.name}"`,
      );
  }

  private async commitToStore(
    store: CheckpointStore<Transaction>,
    next: string,
    work: Work<Transaction>,
    around: Around,
  ): Promise<void> {
    const { lease, calls, stored } = this;
    let isSet: unknown = true;
    let isDone = false;
    const inTransaction = async (transaction: Transaction): Promise<void> => {
      isDone = false;
      isSet = await store.compareAndSet(transaction, stored, next);
      if (isSet !== true) {
        const expected = stored === '' ? "empty; a new checkpoint must be stored as '', not null" : `"${stored}"`;
        throw new FlotillaError('CONDITION_FAILED', `the stored checkpoint is not ${expected}`);
      }
      // Giving up on a hung handler here makes the store roll back and release its locks.
      await calls.complete(() => work?.(transaction));
      isDone = true;
    };
    try {
      await calls.call(() => around(() => store.transaction(inTransaction)));
    } catch (error) {
      if (typeof isSet !== 'boolean') throw invalidArgument('checkpoint.compareAndSet: must return true or false');
      if (!isSet && error instanceof CallbackFailure) await lease.confirm();
      throw error;
    }
    if (!isDone) throw invalidArgument('checkpoint.transaction: must await its callback and rethrow its errors');
  }

  private start(): Start {
    const { status } = this.lease;
    const { pending, checkpoint, generation, details } = status;
    const stored = parseStored(this.stored);
    const own =
      stored !== undefined && isOfHistory(stored, status) && stored.generation <= generation ? stored : undefined;
    const isPartial = own?.generation === generation && counterOf(own.position) < (details.replay?.through ?? 0);
    // Refuse a database backup from the middle of a finished replay, because it has events after its checkpoint.
    if (isPartial && own.position !== '' && !isReplaying(status)) throw new ForeignCheckpoint(status, own);
    // Refuse an emptied database during a replay, because it lacks the events that the replay leaves out.
    if (stored === undefined && isReplaying(status)) throw new ForeignCheckpoint(status, { ...status, position: '' });
    if (own?.generation === generation) return { position: positionOf(own, status), isFresh: false };
    if (pending === 'seek') return { position: checkpoint, isFresh: false };
    if (pending === 'rebuild' || stored === undefined) return { position: '', isFresh: true };
    // A database backup taken before a seek is still valid, because it contains exactly the events up to its
    // checkpoint.
    if (own !== undefined && own.generation >= details.baseGeneration)
      return { position: positionOf(own, status), isFresh: false };
    throw new ForeignCheckpoint(status, stored);
  }
}
