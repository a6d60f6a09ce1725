import { FlotillaError, invalidArgument } from '../../base/index.js';
import { CallbackFailure } from '../connection/resumable-read.js';
import type { Start } from './feed.js';
import type { Lease } from './lease.js';
import type { CheckpointStore } from './projection-options.js';

type Work<Transaction> = ((transaction: Transaction) => unknown) | undefined;

/** Ties the application's work to the checkpoint for one epoch. Its errors are thrown as a CallbackFailure. */
export interface Checkpoints<Transaction> {
  /** Finds the position to continue from. Calls `reset` if that is the beginning. */
  begin(reset: Work<Transaction>): Promise<Start>;
  advance(position: string, work: Work<Transaction>): Promise<void>;
}

export async function callApplication<Result>(call: () => Result): Promise<Awaited<Result>> {
  try {
    return await call();
  } catch (error) {
    throw new CallbackFailure(error);
  }
}

/** Commits the checkpoint to Flotilla after the work. A crash between the two causes the work to be repeated. */
export class FlotillaCheckpoints implements Checkpoints<undefined> {
  private readonly lease: Lease;

  constructor(lease: Lease) {
    this.lease = lease;
  }

  async begin(reset: Work<undefined>): Promise<Start> {
    const { pending, checkpoint: position } = this.lease.status;
    const isFresh = pending === 'create' || pending === 'rebuild';
    await this.advance(position, isFresh ? reset : undefined);
    return { position, isFresh };
  }

  async advance(position: string, work: Work<undefined>): Promise<void> {
    await this.lease.requireValid();
    await callApplication(() => work?.(undefined));
    this.lease.commit(position);
    await this.lease.flush();
  }
}

/** INCARNATION:GENERATION:EPOCH:POSITION. The epoch keeps a value from recurring, even after a rebuild. */
const STORED = /^([^:]+:\d+):\d+:(\d{25}|)$/;

/** Commits the checkpoint in the application's transaction. Flotilla gets a copy afterwards, for `waitFor`. */
export class StoreCheckpoints<Transaction> implements Checkpoints<Transaction> {
  private readonly lease: Lease;
  private readonly store: CheckpointStore<Transaction>;
  private readonly generation: string;
  private stored = '';

  constructor(lease: Lease, store: CheckpointStore<Transaction>) {
    this.lease = lease;
    this.store = store;
    this.generation = `${lease.status.incarnation}:${lease.status.generation}`;
  }

  async begin(reset: Work<Transaction>): Promise<Start> {
    this.stored = (await callApplication(() => this.store.load())) ?? '';
    // If the epoch is still current after the load, the loaded value cannot have been written by a successor.
    await this.lease.confirm();
    const start = this.start();
    if (start.isFresh && this.stored !== '' && reset === undefined)
      throw invalidArgument(`reset: is required to rebuild projection "${this.lease.status.name}"`);
    // Writing the new epoch fences the previous instance.
    await this.advance(start.position, start.isFresh ? reset : undefined);
    return start;
  }

  async advance(position: string, work: Work<Transaction>): Promise<void> {
    const { lease, store, stored } = this;
    const next = `${this.generation}:${lease.status.epoch}:${position}`;
    let isSet: unknown = true;
    let isDone = false;
    await lease.requireValid();
    try {
      await store.transaction(async (transaction) => {
        isDone = false;
        isSet = await store.compareAndSet(transaction, stored, next);
        if (isSet !== true) {
          const expected = stored === '' ? "empty; a new checkpoint must be stored as '', not null" : `"${stored}"`;
          throw new FlotillaError('CONDITION_FAILED', `the stored checkpoint is not ${expected}`);
        }
        await work?.(transaction);
        isDone = true;
      });
    } catch (error) {
      if (typeof isSet !== 'boolean') throw invalidArgument('checkpoint.compareAndSet: must return true or false');
      if (!isSet) await lease.confirm();
      throw new CallbackFailure(error);
    }
    if (!isDone) throw invalidArgument('checkpoint.transaction: must await its callback and rethrow its errors');
    this.stored = next;
    lease.commit(position);
  }

  private start(): Start {
    const { stored } = this;
    const { name, pending, checkpoint } = this.lease.status;
    const [, generation, position = ''] = (typeof stored === 'string' && STORED.exec(stored)) || [];
    if (generation === undefined && stored !== '')
      throw invalidArgument('checkpoint.load: must return the string that compareAndSet stored, or an empty string');
    if (generation === this.generation) return { position, isFresh: false };
    if (pending === 'seek') return { position: checkpoint, isFresh: false };
    if (pending === 'rebuild' || stored === '') return { position: '', isFresh: true };
    throw new FlotillaError(
      'POSITION_MISMATCH',
      `the stored checkpoint of projection "${name}" is from another stream or projection, or predates its last ` +
        'rebuild; rebuild it, or seek to keep its data',
    );
  }
}
