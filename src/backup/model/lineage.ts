/** Decides how far an erasure in one stream applies to another with a common ancestor. */
import { CounterSet } from '../../base/index.ts';
import { type Lineage, Removal, type RemovedSets, sharedThrough } from '../../state-machines/stream/index.ts';
import type { StreamIdentity } from './backed-up-stream.ts';

/** The counter up to which two streams have the same events. It is 0 for unrelated streams, and infinite for one. */
export function lastShared(one: StreamIdentity, other: StreamIdentity): number {
  return sharedThrough(one.ancestry.lineageOf(one.incarnation), other.ancestry.lineageOf(other.incarnation)) ?? 0;
}

/** Limits a removal from `source` to the events and records that `target` shares with it. */
export function sharedRemoval(
  target: StreamIdentity,
  source: StreamIdentity,
  { counters, recurring }: RemovedSets,
): Removal {
  const lastIndex = sharedThrough(byIndex(target), byIndex(source)) ?? 0;
  return new Removal(upTo(counters, lastShared(target, source)), upTo(recurring, lastIndex));
}

/**
 * Returns the last event of a stream that all erasures in its successors could search, or infinity. `erasureIndex` is
 * that of a successor's last erasure. One before its restore is inherited, and searched nothing.
 */
export function lastSearchedBy(
  stream: StreamIdentity,
  successors: readonly (StreamIdentity & { readonly erasureIndex: number })[],
): number {
  const erasing = successors.filter(({ erasureIndex, ancestry }) => erasureIndex > ancestry.lastIndex);
  return Math.min(...erasing.map((successor) => lastShared(stream, successor)));
}

/** A restore keeps the log indexes, so they are shared like counters. */
function byIndex({ incarnation, ancestry }: StreamIdentity): Lineage {
  return { incarnation, ancestors: ancestry.ancestors.map((each) => ({ ...each, lastCounter: each.lastIndex })) };
}

function upTo(set: CounterSet, limit: number): CounterSet {
  return CounterSet.union([...set.ranges()].map(([first, last]) => CounterSet.range(first, Math.min(last, limit))));
}
