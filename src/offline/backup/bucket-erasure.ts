import {
  ancestorsOf,
  type BackedUpStream,
  chooseHistory,
  eraseInHistory,
  type History,
  listHistories,
} from '../../backup/index.js';
import { CounterSet, FlotillaError, invalidArgument } from '../../base/index.js';
import { type Erased, type ExportedErasure, type Lineage, listedCounters } from '../../machine/stream/index.js';
import type { ObjectStore } from '../../objects/index.js';
import { FEATURES, versionHas } from '../../operations/index.js';
import { ErasureMatcher } from '../../stream/index.js';
import { type ErasureSelector, requireAtMost } from '../../wire/index.js';
import { type ErasureCounts, readLinks, ScheduleSearch, selectErased } from './backup-selection.js';

interface BucketErasureOptions {
  readonly stream: string;
  readonly history?: string | undefined;
  readonly dryRun?: boolean | undefined;
  readonly maxEvents?: number | undefined;
  readonly purgeNow?: boolean | undefined;
}

const ALL = Number.MAX_SAFE_INTEGER;

/** Erases from every stream of this name, deleted or not, in a history and in those that it replaces. */
export async function eraseInBucket(
  store: ObjectStore,
  selector: ErasureSelector,
  { stream: name, history: id, dryRun, maxEvents, purgeNow }: BucketErasureOptions,
): Promise<ErasureCounts> {
  const chosen = await chooseHistory(store, { id });
  const histories = [chosen, ...ancestorsOf(chosen, await listHistories(store))];
  const [damage] = histories.flatMap(({ damages }) => damages);
  if (damage !== undefined) throw new FlotillaError('DATA_LOSS', `cannot search the whole backup: ${damage}`);
  const streamsOf = ({ streams }: History): BackedUpStream[] =>
    streams.filter((each) => each.name.toLowerCase() === name.toLowerCase()).reverse();
  const [newest] = histories.flatMap(streamsOf);
  if (newest === undefined) throw invalidArgument(`${store.url} has no backup of stream ${name}`);

  const counts = { events: 0, copies: 0 };
  const found: ExportedErasure[] = [];
  const erasures = new Map<string, Map<string, Omit<Erased, 'through'>>>();
  for (const history of histories)
    for (const stream of streamsOf(history)) {
      const lineage = lineageOf(stream);
      // An id identifies another event in an earlier stream, except in the part that they share.
      const end = selector.ids ? listedCounters(lineage, [{ ranges: [[1, ALL]], ...lineageOf(newest) }]).last : ALL;
      const [matcher, counted] = [new ErasureMatcher(selector, end), listedCounters(lineage, found)];
      const sets: CounterSet[] = [];
      for (const run of stream.runs)
        if (versionHas(run.version, FEATURES.addedTags)) await readLinks(run.records(), matcher);
      const schedules = new ScheduleSearch(selector);
      for (const run of stream.runs) {
        const records = schedules.through(await run.checkpoint(), run.records());
        sets.push(await selectErased(records, matcher, counts, counted));
      }
      const recurring = schedules.found;
      counts.copies += recurring.size;
      const counters = CounterSet.union(sets);
      found.push({ ranges: [...counters.ranges()], ...lineage });
      const ofHistory = erasures.get(history.summary.id) ?? new Map<string, Omit<Erased, 'through'>>();
      // Even without matches, a purge completes one that was interrupted before it deleted the replaced objects.
      if (counters.size + recurring.size > 0 || purgeNow)
        erasures.set(history.summary.id, ofHistory.set(stream.incarnation, { counters, recurring }));
    }
  requireAtMost(maxEvents, counts.events);
  for (const [history, streams] of dryRun ? [] : erasures)
    await eraseInHistory(store, { history, streams, purges: purgeNow === true, utcMs: Date.now });
  return counts;
}

function lineageOf({ incarnation, ancestry }: BackedUpStream): Lineage {
  return { incarnation, ancestors: ancestry.ancestors };
}
