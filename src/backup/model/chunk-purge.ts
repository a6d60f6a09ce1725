import type { Work } from '../../base/index.ts';
import { type Checkpoint, type LogRecord, sha256Hex } from '../../codecs/index.ts';
import { type Erased, type LinkExtent, mayHoldLinks, StreamMachine } from '../../state-machines/stream/index.ts';
import { purgingRecord } from '../../stream/index.ts';
import type { Span } from './chunks.ts';

/** Whether a purge must read a chunk. Records up to `purgedThrough` have already lost their derived data. */
export function mayHoldErased(
  { before, tail }: Span,
  { through, counters, recurring }: Erased,
  { purgedThrough = 0, links }: { readonly purgedThrough?: number; readonly links?: readonly LinkExtent[] },
): boolean {
  if (before.index >= through) return false;
  if (mayHoldLinks(links, counters, before.index, tail.index)) return true;
  if (recurring.overlaps(before.index + 1, tail.index)) return true;
  return tail.index > purgedThrough || counters.overlaps(before.nextCounter, tail.nextCounter - 1);
}

/** Returns undefined if the records hold nothing that the erasure removes. */
export function* purgingChunk(records: readonly LogRecord[], erased: Erased): Work<LogRecord[] | undefined> {
  const purged: LogRecord[] = [];
  for (const record of records) {
    purged.push(yield* purgingRecord(record, erased));
    yield;
  }
  return purged.some((record, at) => record !== records[at]) ? purged : undefined;
}

/** Returns the same object if the checkpoint holds nothing that an erasure removes. */
export function purgeCheckpoint(checkpoint: Checkpoint, { through, recurring }: Erased): Checkpoint {
  const { before, state } = checkpoint;
  if (before.index === 0 || before.index >= through) return checkpoint;
  const machine = StreamMachine.decode(state);
  return machine.purge(sha256Hex, recurring) ? { ...checkpoint, state: machine.encode() } : checkpoint;
}
