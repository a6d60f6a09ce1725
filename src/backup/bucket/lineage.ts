import { CounterSet, FlotillaError } from '../../base/index.ts';
import type { ObjectStore } from '../../object-store/index.ts';
import { Ancestry, type CounterRange, Removal, without } from '../../state-machines/stream/index.ts';
import type { StreamIdentity } from '../model/backed-up-stream.ts';
import { sharedRemoval } from '../model/lineage.ts';
import { HistoryObjects } from './history-objects.ts';
import { type HistoryState, type StoredErasure, type StreamState, tailOfStream } from './history-state.ts';
import { type HistoryView, loadView } from './history-view.ts';
import { clusterOfHistory, isHistoryId } from './object-names.ts';

export async function historyIdsIn(store: ObjectStore): Promise<string[]> {
  return (await store.folders('')).filter(isHistoryId);
}

/** Lists the other histories with the same cluster id. */
export function siblingsOf(id: string, all: readonly string[]): string[] {
  return all.filter((each) => each !== id && clusterOfHistory(each) === clusterOfHistory(id));
}

/** Loads histories by id. It skips those that this node cannot decode. */
export async function readableViewsOf(store: ObjectStore, ids: readonly string[]): Promise<Map<string, HistoryView>> {
  const views = new Map<string, HistoryView>();
  for (const id of ids)
    try {
      views.set(id, await loadView(new HistoryObjects({ store }, id)));
    } catch (error) {
      const isNewer = error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED';
      if (!isNewer && !isKeyMismatch(error)) throw error;
    }
  return views;
}

/** Whether two histories have streams with a common ancestor. */
export function areRelated(one: HistoryState, other: HistoryState): boolean {
  const incarnationsIn = ({ streams }: HistoryState): Set<string> =>
    new Set(streams.flatMap(({ incarnation, forks }) => [incarnation, ...forks.flatMap(({ parents }) => parents)]));
  return !incarnationsIn(one).isDisjointFrom(incarnationsIn(other));
}

/** The histories under one URL can have different keys. */
export function isKeyMismatch(error: unknown): error is FlotillaError {
  return error instanceof FlotillaError && error.code === 'BACKUP_KEY_MISMATCH';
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
  const { deletedMs } = stream;
  if (deletedMs === undefined) return pendingErasures(stream);
  const streams = state.streams.filter(
    (other) => isRestoredAs(stream, other) && (other.deletedMs ?? Number.POSITIVE_INFINITY) > deletedMs,
  );
  return [...pendingErasures(stream), ...inheritedErasures(stream, { streams })];
}

function isRestoredAs({ name, incarnation }: StreamState, other: StreamState): boolean {
  return other.forks.length > 0 && other.incarnation !== incarnation && other.name.toLowerCase() === name.toLowerCase();
}

function identityOf({ incarnation, forks }: StreamState): StreamIdentity {
  return { incarnation, ancestry: new Ancestry(forks) };
}

/** Returns a successor's erasures, as far as they cover events that an ancestor's stream still holds. */
export function inheritedErasures(stream: StreamState, successor: Pick<HistoryState, 'streams'>): InheritedErasure[] {
  const beyond: CounterRange = [tailOfStream(stream).nextCounter, Number.MAX_SAFE_INTEGER];
  return successor.streams.flatMap((other) => {
    if (other.purged.length + other.erasures.length === 0) return [];
    const purged: StoredErasure = { id: 'purged', uploadedMs: 0, ranges: other.purged };
    return [purged, ...pendingErasures(other)].flatMap((erasure) => {
      const { id, uploadedMs, ranges } = erasure;
      const removal = Removal.listedBy([{ ...erasure, counters: CounterSet.ofRanges(ranges) }]);
      const shared = sharedRemoval(identityOf(stream), identityOf(other), removal);
      const held = without(without([...shared.counters.ranges()], [beyond]), stream.purged);
      const records = CounterSet.ofRanges(without([...shared.recurring.ranges()], stream.purgedSchedules ?? []));
      if (held.length + records.size === 0) return [];
      const recurring = records.size > 0 && { recurring: { records: records.encode(), through: 0 } };
      return [{ id, uploadedMs, ranges: held, isRepeated: isRepeated(erasure, other), ...recurring }];
    });
  });
}
