import { runSliced, type TimeSlices } from '../../async/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import { type CounterRange, mergeRanges, without } from '../../state-machines/stream/index.ts';
import { firstOf, type StreamGroup } from '../base/stream-group.ts';
import { erasureRecords } from './erasure-records.ts';
import { findingBlanks, RESTORED_PURGE } from './purged-record.ts';

/**
 * Checks the purged records of a replica against the erasures in its log. Their original checksum cannot
 * be verified, so a faulty purge could otherwise blank any event unnoticed.
 */
export class BlankCheck {
  private readonly group: StreamGroup;
  private readonly slices: TimeSlices;
  /** The blanks that are not verified yet, for each call of {@link add}, with the last erasure that they name. */
  private pending: { readonly ranges: CounterRange[]; readonly erasure: number }[] = [];
  private found: readonly CounterRange[] = [];

  constructor(group: StreamGroup, slices: TimeSlices) {
    this.group = group;
    this.slices = slices;
  }

  /** The retained events that have been found to be blanks although no erasure lists them. */
  get lost(): readonly CounterRange[] {
    return this.retained(this.found);
  }

  /** Never reads the log, so a repair can wait for it. */
  async add(records: readonly LogRecord[]): Promise<void> {
    const blanks: CounterRange[][] = [];
    let erasure = 0;
    for (const record of records) {
      const { purgedBy = RESTORED_PURGE } = record;
      // A record that names a later erasure is checked during the purge of that erasure.
      if (purgedBy === RESTORED_PURGE || purgedBy > this.group.state.machine.erasureIndex) continue;
      erasure = Math.max(erasure, purgedBy);
      blanks.push(await runSliced(this.slices, findingBlanks(record)));
    }
    const ranges = mergeRanges(blanks.flat());
    if (ranges.length > 0) this.pending.push({ ranges, erasure });
  }

  /**
   * Checks the added records that name an erasure after this index, and returns the additions to {@link lost}. It reads
   * all erasures back to the oldest of those, so a purge leaves the scrub's records to the scrub.
   */
  async takeUnlisted(after = 0): Promise<readonly CounterRange[]> {
    const { group } = this;
    const taken = this.pending.flatMap(({ ranges, erasure }) => (erasure > after ? ranges : []));
    this.pending = this.pending.filter(({ erasure }) => erasure <= after);
    // If a read fails, the next scrub adds these blanks again.
    let unlisted = without(this.retained(mergeRanges(taken)), this.found);
    if (unlisted.length === 0) return [];
    const listed: CounterRange[] = [];
    for await (const { counters } of erasureRecords(group, group.state.machine.erasureIndex)) {
      if (this.slices.isDue) await this.slices.next();
      for (const range of counters.ranges()) listed.push(range);
      // Subtracting after each of many small erasures would take quadratic time.
      if (listed.length >= unlisted.length / 8) unlisted = without(unlisted, mergeRanges(listed.splice(0)));
      if (unlisted.length === 0) break;
    }
    // Retention may have deleted an erasure record meanwhile, along with its events.
    const added = without(this.retained(unlisted), mergeRanges([...listed, ...this.found]));
    this.found = mergeRanges([...this.lost, ...added]);
    return added;
  }

  private retained(ranges: readonly CounterRange[]): readonly CounterRange[] {
    return without(ranges, [[0, firstOf(this.group).firstCounter - 1]]);
  }
}
