import { CounterSet, FlotillaError } from '../../base/index.js';
import {
  Ancestry,
  type CounterRange,
  type Lineage,
  listedCounters,
  recurringRecordsOf,
  without,
} from '../../machine/stream/index.js';
import type { ObjectStore } from '../../objects/index.js';
import { HistoryObjects } from './history-objects.js';
import { type HistoryState, type StoredErasure, type StreamState, tailOfStream } from './history-state.js';
import { loadOrigin } from './history-view.js';
import { clusterOfHistory, isHistoryId } from './object-names.js';

export async function historyIdsIn(store: ObjectStore): Promise<string[]> {
  return (await store.folders('')).filter(isHistoryId);
}

/** Lists the other histories with the same cluster id. */
export function siblingsOf(id: string, all: readonly string[]): string[] {
  return all.filter((each) => each !== id && clusterOfHistory(each) === clusterOfHistory(id));
}

/** Returns the histories among `others` that replace this one. It skips those that this node cannot decode. */
export async function replacementsOf(store: ObjectStore, id: string, others: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const other of others)
    try {
      if ((await loadOrigin(new HistoryObjects({ store }, other)))?.replaces === id) found.push(other);
    } catch (error) {
      const isNewer = error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED';
      if (!isNewer && !isKeyMismatch(error)) throw error;
    }
  return found;
}

/** The histories under one URL can have different keys. */
export function isKeyMismatch(error: unknown): error is FlotillaError {
  return error instanceof FlotillaError && error.code === 'BACKUP_KEY_MISMATCH';
}

export function counterSetOf(ranges: readonly CounterRange[]): CounterSet {
  return CounterSet.union(ranges.map(([first, last]) => CounterSet.range(first, last)));
}

interface ForkedLog {
  readonly incarnation: string;
  readonly forks?: StreamState['forks'] | undefined;
}

interface InheritedErasure extends StoredErasure {
  readonly isRepeated: boolean;
}

/** Whether a restore carried the erasure over from the stream in which it was made. */
export function isRepeated({ index }: StoredErasure, { forks }: StreamState): boolean {
  return index !== undefined && index < (forks.at(-1)?.index ?? 0);
}

export function pendingErasures({ erasures }: StreamState): StoredErasure[] {
  return erasures.filter(({ purgedIn }) => purgedIn === undefined);
}

/**
 * Returns the erasures that a stream must still apply from its own history. If it was deleted and restored under the
 * same name, they include those of the new stream. A stream with another name is a copy, and does not count.
 */
export function erasuresWithin(stream: StreamState, state: HistoryState): StoredErasure[] {
  if (stream.deletedMs === undefined) return pendingErasures(stream);
  return [...pendingErasures(stream), ...inheritedErasures(stream, { streams: restoredWithin(stream, state) })];
}

function restoredWithin(stream: StreamState, { streams }: HistoryState): StreamState[] {
  const { deletedMs } = stream;
  if (deletedMs === undefined) return [];
  return streams.filter(
    (other) => isRestoredAs(stream, other) && (other.deletedMs ?? Number.POSITIVE_INFINITY) > deletedMs,
  );
}

function isRestoredAs({ name, incarnation }: StreamState, other: StreamState): boolean {
  return other.forks.length > 0 && other.incarnation !== incarnation && other.name.toLowerCase() === name.toLowerCase();
}

/** Returns the last event that all erasures in the streams which replaced this one could search, or infinity. */
export function lastSearchedOf(stream: StreamState, own: HistoryState, successors: readonly HistoryState[]): number {
  const later = successors.flatMap(({ streams }) => streams.filter((other) => isRestoredAs(stream, other)));
  const lastShared = (other: StreamState): number =>
    listedCounters(lineageOf(stream), [{ ranges: [[1, Number.MAX_SAFE_INTEGER]], ...lineageOf(other) }]).last;
  return Math.min(...[...restoredWithin(stream, own), ...later].filter(hasErasedSinceRestore).map(lastShared));
}

function hasErasedSinceRestore({ forks, erasures, purgedThrough }: StreamState): boolean {
  const restoredAt = forks.at(-1)?.index ?? 0;
  return purgedThrough >= restoredAt || erasures.some(({ index = 0 }) => index > restoredAt);
}

function lineageOf({ incarnation, forks }: StreamState): Lineage {
  return { incarnation, ancestors: new Ancestry(forks).ancestors };
}

/** Returns a successor's erasures, as far as they cover events that an ancestor's stream still holds. */
export function inheritedErasures(stream: StreamState, successor: Pick<HistoryState, 'streams'>): InheritedErasure[] {
  const target = lineageOf(stream);
  const beyond: CounterRange = [tailOfStream(stream).nextCounter, Number.MAX_SAFE_INTEGER];
  return successor.streams.flatMap((other) => {
    if (other.purged.length + other.erasures.length === 0) return [];
    const relative = lineageOf(other);
    const purged = { id: 'purged', uploadedMs: 0, ranges: other.purged };
    return [purged, ...pendingErasures(other)].flatMap((erasure) => {
      const { id, uploadedMs, ranges } = erasure;
      const shared = [...listedCounters(target, [{ ranges, ...relative }]).ranges()];
      const held = without(without(shared, [beyond]), stream.purged);
      const records = heldSchedules(stream, other, erasure);
      if (held.length + records.size === 0) return [];
      const recurring = records.size > 0 && { recurring: { records: records.encode(), through: 0 } };
      return [{ id, uploadedMs, ranges: held, isRepeated: isRepeated(erasure, other), ...recurring }];
    });
  });
}

/** A restore keeps the log indexes, so they are shared like counters. */
export function lineageByIndex({ incarnation, forks = [] }: ForkedLog): Lineage {
  const ancestors = new Ancestry(forks).ancestors.map((each) => ({ ...each, lastCounter: each.lastIndex }));
  return { incarnation, ancestors };
}

/** Returns the `recurring` records of another stream's erasure that this stream shares and has not purged. */
function heldSchedules(stream: StreamState, other: StreamState, erasure: StoredErasure): CounterSet {
  if (erasure.recurring === undefined) return CounterSet.EMPTY;
  const ranges = [...recurringRecordsOf([erasure]).ranges()];
  const shared = [...listedCounters(lineageByIndex(stream), [{ ranges, ...lineageByIndex(other) }]).ranges()];
  return counterSetOf(without(shared, stream.purgedSchedules ?? []));
}
