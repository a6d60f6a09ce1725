import { randomBytes } from 'node:crypto';
import { CounterSet, FlotillaError, LIMITS } from '../../base/index.ts';
import { type ErasureSelector, requireAtMost } from '../../codecs/index.ts';
import type { ObjectStore } from '../../object-store/index.ts';
import { Removal } from '../../state-machines/stream/index.ts';
import { ErasureSearch } from '../model/erasure-search.ts';
import { sharedRemoval } from '../model/lineage.ts';
import { DeltaWriter } from './delta-writer.ts';
import type { History } from './history.ts';
import { HistoryObjects } from './history-objects.ts';
import type { StreamState } from './history-state.ts';
import { damagesOf, isSweptBefore, loadView } from './history-view.ts';
import { pendingErasures } from './lineage.ts';
import { Maintenance, NO_REMOVALS } from './maintenance.ts';
import { requireNoOtherHolder } from './other-histories.ts';

export interface HistorySearch {
  readonly stream: string;
  readonly selector: ErasureSelector;
  readonly dryRun: boolean;
  readonly maxEvents: number | undefined;
  readonly purges: boolean;
  readonly utcMs: () => number;
  /** Set if a running stream erases the events from `firstCounter` on, in an erasure with this id. */
  readonly live?: { readonly incarnation: string; readonly firstCounter: number; readonly id: number };
}

interface BucketErasure {
  /** The erasure in the stream that this one completes. */
  readonly partOf?: number | undefined;
  readonly history: string;
  /** By incarnation. */
  readonly streams: ReadonlyMap<string, Removal>;
  /** Whether to delete the events now. Otherwise the cluster that maintains the history does, after its purge delay. */
  readonly purges: boolean;
  readonly utcMs: () => number;
}

/** A running cluster's merge can win against the purge, which is then repeated. */
const PURGE_ATTEMPTS = 5;

/**
 * Erases from every stream of a name, deleted or not, in a history and in those that it replaces. The erasure of a
 * running stream then rejects if any other history can still restore its events.
 */
export async function eraseInHistories(
  store: ObjectStore,
  histories: readonly History[],
  { stream: name, selector, dryRun, maxEvents, purges, utcMs, live }: HistorySearch,
): Promise<ErasureSearch['counts']> {
  const named = histories.flatMap(({ summary: { id }, streams }) =>
    streams.flatMap((stream) => (stream.name.toLowerCase() === name.toLowerCase() ? { id, stream } : [])).reverse(),
  );
  const affectsSearch = (incarnation: string): boolean =>
    named.some(({ stream }) => stream.incarnation === incarnation);
  for (const { message, streams } of histories.flatMap(({ scopedDamages }) => scopedDamages))
    if (live === undefined || (streams?.some(affectsSearch) ?? true))
      throw new FlotillaError('DATA_LOSS', `cannot search the whole backup: ${message}`);
  const current = named.find(({ stream }) => stream.incarnation === live?.incarnation);
  if (named.length === 0) throw new FlotillaError('INVALID_ARGUMENT', `${store.url} has no backup of stream ${name}`);
  const allFrom = (first: number): CounterSet => CounterSet.range(first, LIMITS.counterMax);
  const retained = new Removal(allFrom(live?.firstCounter ?? 1), allFrom(1));
  const search = new ErasureSearch(selector);
  const removals = new Map<string, Map<string, Removal>>();
  const searched = current === undefined ? named : [...new Set([current, ...named])];
  for (const { id, stream } of searched) {
    const shared = current && sharedRemoval(stream, current.stream, retained);
    const removal = await search.through(stream, shared, current && Removal.listedBy(stream.erasures).counters);
    // Even without matches, a purge completes one that was interrupted before it deleted the replaced objects.
    if (!removal.isEmpty || purges) removals.getOrInsert(id, new Map()).set(stream.incarnation, removal);
  }
  requireAtMost(maxEvents, search.counts.events);
  if (dryRun) return search.counts;
  for (const [history, streams] of removals)
    await eraseInHistory(store, { history, streams, purges, utcMs, partOf: live?.id });
  if (live !== undefined) {
    const ids = histories.map(({ summary }) => summary.id);
    await requireNoOtherHolder(store, { histories: ids, streams: searched.map(({ stream }) => stream), selector });
  }
  return search.counts;
}

/** Records an erasure in a history, without a cluster. Every later restore applies it. */
export async function eraseInHistory(store: ObjectStore, erasure: BucketErasure): Promise<void> {
  const { history, streams, purges, utcMs, partOf } = erasure;
  const id = `${partOf === undefined ? '' : `${partOf}-`}backup-${randomBytes(4).toString('hex')}`;
  const objects = new HistoryObjects({ store }, history);
  const deltas = new DeltaWriter(objects, await loadView(objects), utcMs);
  const erasures = [...streams].map(([incarnation, { counters, recurring }]) => ({
    id,
    incarnation,
    ranges: [...counters.ranges()],
    ...(recurring.size > 0 && { recurring: { records: recurring.encode(), through: 0 } }),
  }));
  // Write the erasures twice, because no cluster could upload them again if one object were lost.
  for (let copy = 0; copy < 2; copy++) await deltas.finish({ erasures });
  if (!purges) return;

  const maintenance = new Maintenance({ store, utcMs, keepMs: 0, graceMs: 0 }, history);
  const due = (stream: StreamState) => pendingErasures(stream).filter((each) => each.id === id);
  let { view } = deltas;
  for (let attempt = 0; attempt < PURGE_ATTEMPTS; attempt++) {
    view = await maintenance.run(view, { ...NO_REMOVALS, due });
    const stored = view.state.streams.flatMap((stream) => stream.erasures);
    if (stored.every((each) => each.id !== id || isSweptBefore(view, each.purgedIn))) return;
  }
  const [damage = damagesOf(objects, view)[0]?.message] = maintenance.damages;
  const message = 'the erasure is recorded, but its events are not yet deleted';
  if (maintenance.refusal) throw new FlotillaError('BACKUP_UNAVAILABLE', `${message}: ${maintenance.refusal.message}`);
  if (damage !== undefined) throw new FlotillaError('DATA_LOSS', `${message}: ${damage}`);
  throw new FlotillaError('NOT_READY', `${message}, because a cluster is merging the backup: run the command again`);
}
