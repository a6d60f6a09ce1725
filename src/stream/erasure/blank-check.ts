import { runSliced, type TimeSlices } from '../../async/index.js';
import { type CounterRange, mergeRanges, without } from '../../machine/stream/index.js';
import type { LogRecord } from '../../wire/index.js';
import { firstOf, type StreamGroup } from '../stream-group.js';
import { erasureRecords } from './erasure-records.js';
import { findingBlanks, RESTORED_PURGE } from './purged-record.js';

/**
 * Checks the purged records that a replica has received against the erasures in its log. Their original checksum cannot
 * be verified, so a faulty peer could otherwise blank any event unnoticed.
 */
export class BlankCheck {
  private readonly group: StreamGroup;
  private readonly slices: TimeSlices;
  /** The blanks that are not verified yet, for each call of {@link add}. */
  private readonly pending: CounterRange[][] = [];

  constructor(group: StreamGroup, slices: TimeSlices) {
    this.group = group;
    this.slices = slices;
  }

  get isPending(): boolean {
    return this.pending.length > 0;
  }

  /** Never reads the log, so a repair can wait for it. */
  async add(records: readonly LogRecord[]): Promise<void> {
    const blanks: CounterRange[][] = [];
    for (const record of records) {
      const { purgedBy = RESTORED_PURGE } = record;
      // A record that names a later erasure is checked during the purge of that erasure.
      if (purgedBy === RESTORED_PURGE || purgedBy > this.group.state.machine.erasureIndex) continue;
      blanks.push(await runSliced(this.slices, findingBlanks(record)));
    }
    const ranges = mergeRanges(blanks.flat());
    if (ranges.length > 0) this.pending.push(ranges);
  }

  /** Returns the retained events that are blanks although no erasure lists them. */
  async takeUnlisted(): Promise<readonly CounterRange[]> {
    const { group, pending } = this;
    const { length } = pending;
    if (length === 0) return [];
    const retained = (ranges: readonly CounterRange[]) => without(ranges, [[0, firstOf(group).firstCounter - 1]]);
    let unlisted = retained(mergeRanges(pending.flat()));
    for await (const { counters } of erasureRecords(group, group.state.machine.erasureIndex)) {
      unlisted = without(unlisted, [...counters.ranges()]);
      if (unlisted.length === 0) break;
    }
    pending.splice(0, length);
    // Retention may have deleted an erasure record meanwhile, along with its events.
    return retained(unlisted);
  }
}
