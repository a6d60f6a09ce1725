import { CounterSet, type LogIndex, logIndex } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import { type LinkExtent, linkHeaderOf, withoutLinksOf } from '../../state-machines/stream/index.ts';

export interface LinkSearch {
  readonly counters: CounterSet;
  /** The last erasure record that this replica has purged. */
  readonly purgedThrough: LogIndex;
  /** Returns a record as it is stored, or undefined if retention has deleted it. */
  read(index: LogIndex): Promise<LogRecord | undefined>;
}

/** Returns the indexes of the records that may hold links of erased events. An extent can span years of the log. */
export async function findErasedLinks(extents: readonly LinkExtent[], search: LinkSearch): Promise<CounterSet> {
  const found: CounterSet[] = [];
  for (const extent of extents)
    if (search.counters.overlaps(extent.firstCounter, extent.lastCounter)) found.push(await findIn(extent, search));
  return CounterSet.union(found);
}

async function findIn(extent: LinkExtent, { counters, purgedThrough, read }: LinkSearch): Promise<CounterSet> {
  const indexes: number[] = [];
  let events = 0;
  for (let index = extent.lastIndex; index >= extent.firstIndex;) {
    const record = await read(logIndex(index));
    if (record?.kind !== 'tag-links') break;
    const { payload, purgedBy = 0 } = record;
    // An interrupted purge may have rewritten the record without noting that.
    if (purgedBy > purgedThrough || withoutLinksOf(payload, counters) !== undefined) indexes.push(index);
    const header = linkHeaderOf(payload);
    events += header.events;
    index = Math.min(header.previous, index - 1);
  }
  // Retention or a salvage can break the chain.
  return events === extent.events ? CounterSet.of(indexes) : CounterSet.range(extent.firstIndex, extent.lastIndex);
}
