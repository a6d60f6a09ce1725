import type { CheckpointStore } from './projection-options.ts';

/** Carries the type of a transaction through the result of a database library's call. It has no value at run time. */
type Ran<Transaction> = { readonly ranIn: Transaction } | undefined;

/** A {@link CheckpointStore} whose `transaction` returns the result of `work`, as most database libraries do. */
export interface CheckpointStoreDefinition<Transaction> extends Omit<CheckpointStore<Transaction>, 'transaction'> {
  transaction(work: <Given>(transaction: Given) => Promise<Ran<Given>>): Promise<Ran<Transaction>>;
}

/**
 * Returns a checkpoint store with the transaction type inferred. Write `transaction` before `compareAndSet`. A bare
 * object cannot do this, because TypeScript types the handler of `run()` before it looks at the options.
 * @example
 * const checkpoint = defineCheckpointStore({
 *   load: () => loadCheckpoint(db),
 *   transaction: (work) => db.transaction().execute(work),
 *   compareAndSet: (transaction, expected, next) => replaceCheckpoint(transaction, expected, next),
 * });
 */
export function defineCheckpointStore<Transaction>(
  store: CheckpointStoreDefinition<Transaction>,
): CheckpointStore<Transaction> {
  return store as unknown as CheckpointStore<Transaction>;
}
