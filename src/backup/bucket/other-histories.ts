/**
 * An erasure reaches the cluster's own history and those that it replaces. The same URL can also hold the original of a
 * fork or of a recovered cluster, or a fork of this one. Those may belong to a running cluster, so they are only read.
 */
import { CounterSet, FlotillaError, LIMITS, shellCommand } from '../../base/index.ts';
import { batchesOf, type ErasureSelector, eventsOf } from '../../codecs/index.ts';
import { ERASED_NAMESPACE, formatEventId } from '../../event/index.ts';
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

/** The number of ids that an error lists. */
const LISTED_IDS = 20;

/**
 * Rejects if a related history holds an event that the erasure selects or that the cluster has erased before, or if a
 * history cannot be searched. An event that is only hidden there counts, because no cluster may be left to purge it.
 */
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
      const command = shellCommand`flotilla erase --backup ${store.url} --history ${id} --stream ${stream.name}`;
      if (await holdsSelected(stream, erasure))
        throw stillHeld(folder, 'selected events', `pass the same selector to "${command} --purge-now"`);
      const flags = (await erasedIdsIn(stream, erasure)).map((each) => `--id ${each}`).join(' ');
      if (flags !== '')
        throw stillHeld(folder, 'events that this cluster has erased', `run "${command} --purge-now ${flags}"`);
    }
  }
}

function damageAffecting({ scopedDamages }: History, streams: readonly BucketStream[]): string | undefined {
  const isAffected = (incarnation: string): boolean => streams.some((each) => each.incarnation === incarnation);
  return scopedDamages.find((damage) => damage.streams?.some(isAffected) ?? true)?.message;
}

function stillHeld(folder: string, events: string, remedy: string): FlotillaError {
  return new FlotillaError(
    'CONDITION_FAILED',
    `another history at the backup URL, ${folder}, still holds ${events}. To erase them there, ${remedy}. ` +
      'If nobody needs that history, delete its folder instead. If two clusters upload to this URL, give the ' +
      'restored one another --backup-url, and move or delete its history',
  );
}

async function holdsSelected(other: BucketStream, { streams, selector }: CoveredErasure): Promise<boolean> {
  const search = new ErasureSearch(selector);
  // This reads nothing. The selector's ids refer to the first stream of a search.
  for (const running of streams.slice(0, 1)) await search.through(running, new Removal(ALL, ALL));
  return !(await search.through(other)).isEmpty;
}

/**
 * Finds the first events that only the cluster has erased, such as by an earlier selector or by a tag that only it has
 * added. It reads the events, because a history does not remember all that it has purged.
 */
async function erasedIdsIn(other: BucketStream, { streams }: CoveredErasure): Promise<string[]> {
  const erased = streams.map((own) => sharedRemoval(other, own, Removal.listedBy(own.erasures).with(own.purged)));
  const sought = Removal.union(erased).counters;
  const ids: string[] = [];
  for (const run of other.runs.filter(({ begin, tail }) => sought.overlaps(begin.nextCounter, tail.nextCounter - 1)))
    for await (const records of run.records())
      for (const record of records) {
        const { kind, firstCounter, eventCount } = record;
        if (kind !== 'events' || !sought.overlaps(firstCounter, firstCounter + eventCount - 1)) continue;
        for (const { id, namespace } of batchesOf(record).flatMap((batch) => eventsOf(batch)))
          if (sought.has(id.counter) && namespace !== ERASED_NAMESPACE) ids.push(formatEventId(id));
        if (ids.length >= LISTED_IDS) return ids.slice(0, LISTED_IDS);
      }
  return ids;
}
