import { CounterSet, logIndex } from '../base/index.js';
import { decodeErasure, type Erased, StreamMachine } from '../machine/stream/index.js';
import { type Checkpoint, type LogRecord, sha256Hex } from '../wire/index.js';

/**
 * Collects the erasures in the given records. Unlike a replica, it does not count expired events as erased, because a
 * backup keeps them. Returns undefined if there is no erasure.
 */
export async function erasedBy(records: AsyncIterable<LogRecord>): Promise<Erased | undefined> {
  const sets: CounterSet[] = [];
  let through = logIndex(0);
  for await (const { kind, index, payload } of records) {
    if (kind !== 'erasure') continue;
    sets.push(decodeErasure(payload).counters);
    through = index;
  }
  return through === 0 ? undefined : { through, counters: CounterSet.union(sets) };
}

/** Returns the same object if the checkpoint holds nothing that an erasure removes. */
export function purgeCheckpoint(checkpoint: Checkpoint, { through }: Erased): Checkpoint {
  const { before, state } = checkpoint;
  if (before.index === 0 || before.index >= through) return checkpoint;
  const machine = StreamMachine.decode(state);
  return machine.purge(sha256Hex) ? { ...checkpoint, state: machine.encode() } : checkpoint;
}
