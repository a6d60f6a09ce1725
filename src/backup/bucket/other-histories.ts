/**
 * An erasure reaches the cluster's own history and those that it replaces. The same URL can also hold the original of a
 * fork or of a recovered cluster, or a fork of this one. Those may belong to a running cluster, so they are only read.
 */
import { CounterSet, FlotillaError, LIMITS, shellCommand } from '../../base/index.ts';
import { batchesOf, type ErasureSelector, eventsOf } from '../../codecs/index.ts';
import { ERASED_NAMESPACE } from '../../event/index.ts';
import type { ObjectStore } from '../../object-store/index.ts';
import { Removal } from '../../state-machines/stream/index.ts';
import { ErasureSearch } from '../model/erasure-search.ts';
import { lastShared, sharedRemoval } from '../model/lineage.ts';
import { listHistories } from './histories.ts';
import type { BucketStream, History } from './history.ts';
import { HistoryObjects } from './history-objects.ts';
import { historyIdsIn } from './lineage.ts';

export interface CoveredErasure {
  /** The ids of the histories that the erasure has reached. */
  readonly histories: readonly string[];
  /** The streams in which it has erased, with the running one first. */
  readonly streams: readonly BucketStream[];
  readonly selector: ErasureSelector;
}

const ALL = CounterSet.range(1, LIMITS.counterMax);

/** Rejects if another history can restore an event that the cluster has erased, or cannot be searched. */
export async function requireNoOtherHolder(store: ObjectStore, erasure: CoveredErasure): Promise<void> {
  const isOther = (id: string): boolean => !erasure.histories.includes(id);
  if (!(await historyIdsIn(store)).some(isOther)) return;
  for (const history of await listHistories(store)) {
    const { id } = history.summary;
    if (!isOther(id) || history.isEmpty) continue;
    const folder = new HistoryObjects({ store }, id).urlOf('');
    const related = history.streams.filter((stream) => erasure.streams.some((own) => lastShared(stream, own) > 0));
    const damage = damageAffecting(history, related);
    if (damage !== undefined)
      throw new FlotillaError(
        'CONDITION_FAILED',
        `another history at the backup URL may hold the events, and cannot be searched: ${damage}. ` +
          `Move ${folder} to another URL, or delete it`,
      );
    for (const stream of related) {
      if (!(await canRestore(stream, erasure))) continue;
      const command = shellCommand`flotilla erase --backup ${store.url} --history ${id} --stream ${stream.name}`;
      throw new FlotillaError(
        'CONDITION_FAILED',
        `${folder} can still restore erased events, because this cluster was not restored from it with --replace. ` +
          'If it belongs to a cluster that is in use, erase there too, or give this one another --backup-url. ' +
          `Otherwise, delete that folder, or pass the same selector to "${command} --purge-now"`,
      );
    }
  }
}

function damageAffecting({ scopedDamages }: History, streams: readonly BucketStream[]): string | undefined {
  const isAffected = (incarnation: string): boolean => streams.some((each) => each.incarnation === incarnation);
  return scopedDamages.find((damage) => damage.streams?.some(isAffected) ?? true)?.message;
}

/** Only shared events count. What the other cluster has appended since they parted is not this cluster's to erase. */
async function canRestore(other: BucketStream, { streams, selector }: CoveredErasure): Promise<boolean> {
  const hidden = Removal.listedBy(other.erasures);
  // The selector alone would miss events that were erased by a tag which only this cluster has added.
  const erased = streams.map((own) => sharedRemoval(other, own, Removal.listedBy(own.erasures).with(own.purged)));
  if (await holdsAny(other, Removal.union(erased).counters, hidden.counters)) return true;

  // The counters alone would miss events that this cluster no longer has.
  const search = new ErasureSearch(selector);
  // This reads nothing. The selector's ids refer to the first stream of a search.
  for (const running of streams.slice(0, 1)) await search.through(running, new Removal(ALL, ALL));
  const selected = await search.through(other, Removal.NONE, hidden.counters);
  const { counters, recurring } = Removal.union(streams.map((own) => sharedRemoval(own, other, selected)));
  const isHidden = ([first, last]: readonly [number, number]): boolean =>
    hidden.recurring.countBetween(first, last) === last - first + 1;
  return counters.size > 0 || ![...recurring.ranges()].every(isHidden);
}

/** Reads the events, because a history does not remember all that it has purged. */
async function holdsAny({ runs }: BucketStream, sought: CounterSet, hidden: CounterSet): Promise<boolean> {
  for (const run of runs.filter(({ begin, tail }) => sought.overlaps(begin.nextCounter, tail.nextCounter - 1)))
    for await (const records of run.records())
      for (const record of records) {
        const { kind, firstCounter, eventCount } = record;
        if (kind !== 'events' || !sought.overlaps(firstCounter, firstCounter + eventCount - 1)) continue;
        for (const { id, namespace } of batchesOf(record).flatMap((batch) => eventsOf(batch)))
          if (sought.has(id.counter) && !hidden.has(id.counter) && namespace !== ERASED_NAMESPACE) return true;
      }
  return false;
}
