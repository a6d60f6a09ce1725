import { CounterSet, invalidArgument } from '../../base/index.ts';

/** Identifies a stream, and the events that it shares with the streams that it was restored or recovered from. */
export interface Lineage {
  readonly incarnation: string;
  readonly ancestors?: readonly { readonly incarnation: string; readonly lastCounter: number }[] | undefined;
}

/** The events of one erasure record, as `flotilla erasures export` writes them. */
export interface ExportedErasure extends Lineage {
  /** Inclusive ranges of event counters. */
  readonly ranges: readonly (readonly [first: number, last: number])[];
  /** Retention had deleted the events up to this counter, so the erasure did not search them. */
  readonly expiredThrough?: number;
}

/** The counter up to which two streams have the same events. Undefined if they have no incarnation in common. */
export function sharedThrough(one: Lineage, other: Lineage): number | undefined {
  const chainOf = ({ incarnation, ancestors = [] }: Lineage) => [
    ...ancestors,
    { incarnation, lastCounter: Number.POSITIVE_INFINITY },
  ];
  const limits = chainOf(one).flatMap(({ incarnation, lastCounter }) =>
    chainOf(other).flatMap((each) => (each.incarnation === incarnation ? Math.min(lastCounter, each.lastCounter) : [])),
  );
  return limits.length === 0 ? undefined : Math.max(...limits);
}

/** The events of a stream that a list erases. Past the shared part, a counter would identify another event. */
export function listedCounters(stream: Lineage, list: readonly ExportedErasure[]): CounterSet {
  const sets = list.flatMap((line) => {
    const shared = sharedThrough(stream, line) ?? 0;
    return line.ranges.map(([first, last]) => CounterSet.range(first, Math.min(last, shared)));
  });
  return CounterSet.union(sets);
}

/** The last event of a stream that had expired before one of the listed erasures, or 0. */
export function lastUnsearched(stream: Lineage, list: readonly ExportedErasure[] = []): number {
  const lastOf = (line: ExportedErasure) => Math.min(line.expiredThrough ?? 0, sharedThrough(stream, line) ?? 0);
  return list.reduce((last, line) => Math.max(last, lastOf(line)), 0);
}

/** Counts the lines that are unrelated to all of these streams. Throws INVALID_ARGUMENT if all lines are. */
export function countUnusedErasures(streams: readonly Lineage[], list: readonly ExportedErasure[] = []): number {
  const unused = list.filter((line) => streams.every((stream) => sharedThrough(stream, line) === undefined));
  if (list.length === 0 || unused.length < list.length) return unused.filter(({ ranges }) => ranges.length > 0).length;
  throw invalidArgument(
    'erasures: the list is for another stream, or a release before 0.4.0 restored, recovered or exported its stream',
  );
}
