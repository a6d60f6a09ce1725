import { invalidArgument, LIMITS } from '../../base/index.ts';
import type { CallOptions } from '../connection/signals.ts';
import { wordOf } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { FILTER_KINDS, type FilterOptions } from '../read/filter-options.ts';
import { requireSynchronous, SqliteCheckpoint } from './sqlite-checkpoint.ts';

/** Selects the events of a projection. Without any option, an existing projection keeps its filter. */
export interface ProjectionOptions extends FilterOptions {
  /**
   * If the stored filter lacks some of these namespaces, `run()` adds them and continues from the checkpoint. Only
   * `setFilter()` removes namespaces, so instances of several deployments can run side by side.
   */
  readonly growFilter?: boolean | undefined;
}

/** Keeps the checkpoint, an opaque string of up to 200 characters, in the same database as the read model. */
export interface CheckpointStore<Transaction> {
  /** Returns the committed checkpoint. If there is none yet, returns an empty string, null or undefined. */
  load(): Promise<string | null | undefined> | string | null | undefined;
  /** Runs `work` in a transaction. Commits if it resolves. Otherwise, rolls back and rethrows its error. */
  transaction(work: (transaction: Transaction) => Promise<void>): Promise<unknown>;
  /** Stores `next` if the checkpoint equals `expected`, which is empty at first. Returns whether it did. */
  compareAndSet(transaction: Transaction, expected: string, next: string): Promise<boolean> | boolean;
}

export interface ProjectionContext<Transaction = undefined> {
  /** The transaction of the checkpoint store. Make all changes through it. */
  readonly transaction: Transaction;
  /**
   * Aborted when the batch can no longer commit: it was superseded or timed out, or the instance took too long to stop.
   * Stop using the transaction then. If the call has not returned 5 seconds later, the instance continues without it.
   */
  readonly signal: AbortSignal;
}

/** Applies a batch of events, in stream order. If it throws, the events are delivered again in smaller batches. */
export type ProjectionHandler<Out, Transaction = undefined> = (
  events: Out[],
  context: ProjectionContext<Transaction>,
) => unknown;

/** Both numbers are event counters, so they include the events that the filter skips. */
export interface ProjectionProgress {
  readonly position: number;
  readonly end: number;
}

export interface ProjectionErrorContext {
  /** The event that failed, once retries have narrowed the batch to one. */
  readonly eventId: string | undefined;
}

export interface ProjectionRunOptions<Transaction = undefined> extends CallOptions {
  /**
   * Commits each batch together with its checkpoint, exactly once. Without a store, delivery is at least once. Create
   * one with `sqliteCheckpoint()`, `postgresCheckpoint()` or `defineCheckpointStore()`, which give the handler its
   * transaction type.
   */
  readonly checkpoint?: CheckpointStore<Transaction> | SqliteCheckpoint<Transaction> | undefined;
  /**
   * Clears the read model. Called before the projection starts from the beginning of the stream. SQLite always
   * requires it, and other checkpoint stores do for a rebuild. Without a store, a rebuild without it replays the events
   * onto the existing read model.
   */
  readonly reset?: ((context: ProjectionContext<Transaction>) => unknown) | undefined;
  /** The maximum number of events in a batch. Default: 1,000. */
  readonly batchSize?: number | undefined;
  /** A batch that takes longer fails with DEADLINE_EXCEEDED and is retried. Default: no limit. */
  readonly batchTimeoutMs?: number | undefined;
  /** A standby takes over when the active instance has been silent for this long. Default: 10 seconds. */
  readonly leaseMs?: number | undefined;
  /**
   * What happens if an event does not match its typed definition. With `fail` (the default), `run()` rejects with
   * UNEXPECTED_EVENT. With `retry`, the projection calls `onError` and retries until the event is erased or skipped.
   */
  readonly invalidEvents?: 'fail' | 'retry' | undefined;
  /** Called when this instance becomes the active one, and when it no longer is. */
  readonly onActive?: ((isActive: boolean) => void) | undefined;
  /** Called after each checkpoint. */
  readonly onProgress?: ((progress: ProjectionProgress) => void) | undefined;
  /** Called before a failure is retried. Throw to end the run instead. Default: emit a process warning. */
  readonly onError?: ((error: unknown, context: ProjectionErrorContext) => unknown) | undefined;
}

export interface ProjectionWaitOptions extends CallOptions {
  /** Reject with DEADLINE_EXCEEDED after this long without progress. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined;
  /**
   * Also waits for the checkpoint in this store, and so notices a restored database. Default: the store with
   * which this client runs the projection, or else that of another instance in this process.
   */
  readonly checkpoint?: Pick<CheckpointStore<never>, 'load'> | undefined;
  readonly onProgress?: ((progress: ProjectionProgress) => void) | undefined;
}

export interface RebuildOptions extends CallOptions {
  /** If retention has removed events, `complete` rejects with POSITION_REMOVED. Default: the stream's `history`. */
  readonly history?: 'complete' | 'partial' | undefined;
}

export const checkProjectionOptions = optionsCheck<ProjectionOptions>({ ...FILTER_KINDS, growFilter: 'boolean' });
export const checkRebuildOptions = optionsCheck<RebuildOptions>({ history: 'any', signal: 'signal' });

const checkWaitKeys = optionsCheck<ProjectionWaitOptions>({
  timeoutMs: 'number',
  checkpoint: 'object',
  onProgress: 'function',
  signal: 'signal',
});

const checkRunKeys = optionsCheck<ProjectionRunOptions>({
  checkpoint: 'object',
  reset: 'function',
  batchSize: 'number',
  batchTimeoutMs: 'number',
  leaseMs: 'number',
  invalidEvents: 'any',
  onActive: 'function',
  onProgress: 'function',
  onError: 'function',
  signal: 'signal',
});

export function checkWaitOptions(options: ProjectionWaitOptions): void {
  checkWaitKeys(options);
  if (options.timeoutMs !== undefined && !(options.timeoutMs > 0)) throw invalidArgument('timeoutMs: must be positive');
  if (options.checkpoint !== undefined && typeof options.checkpoint.load !== 'function')
    throw invalidArgument('checkpoint.load: must be a value of type function');
}

export function checkRunArguments<Transaction>(handler: unknown, options: ProjectionRunOptions<Transaction>): void {
  if (typeof handler !== 'function') throw invalidArgument('handler: must be a value of type function');
  checkRunKeys(options);
  wordOf(options.invalidEvents, ['fail', 'retry'], 'invalidEvents');
  checkRange(options.batchSize, 'batchSize', 1, LIMITS.projectionBatchEventsMax);
  checkRange(options.batchTimeoutMs, 'batchTimeoutMs', 1, LIMITS.projectionBatchTimeoutMsMax);
  checkRange(options.leaseMs, 'leaseMs', LIMITS.projectionLeaseMsMin, LIMITS.projectionLeaseMsMax);
  if (options.checkpoint instanceof SqliteCheckpoint) {
    if (options.reset === undefined)
      throw invalidArgument('reset: is required with SQLite; pass a function that deletes the rows of this projection');
    requireSynchronous(handler, 'handler');
    requireSynchronous(options.reset, 'reset');
    return;
  }
  for (const method of ['load', 'transaction', 'compareAndSet'] as const)
    if (options.checkpoint !== undefined && typeof options.checkpoint[method] !== 'function')
      throw invalidArgument(`checkpoint.${method}: must be a value of type function`);
}

export function checkRange(value: number | undefined, field: string, min: number, max: number): void {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return;
  throw invalidArgument(`${field}: ${value} is not an integer from ${min} to ${max}`);
}
