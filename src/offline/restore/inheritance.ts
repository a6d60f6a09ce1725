import { purgeCheckpoint } from '../../backup/index.ts';
import { CounterSet, type LogIndex, logIndex } from '../../base/index.ts';
import type { Checkpoint, LogRecord, LogTail } from '../../codecs/index.ts';
import {
  type AncestorLog,
  type Ancestry,
  decodeErasure,
  type Erased,
  type ErasurePart,
  type ExportedErasure,
  type Lineage,
  listedCounters,
  type RecurringSchedule,
  Removal,
  recurringRecordsOf,
  StreamMachine,
} from '../../state-machines/stream/index.ts';
import { asRestored, purgeRecord } from '../../stream/index.ts';
import { ancestryRecord } from '../ancestry-record.ts';
import { InheritedErasures } from '../inherited-erasures.ts';
import { tailAfterAll } from '../new-cluster-membership.ts';

/** The backed-up log from which a stream is restored. */
export interface AncestorBackup {
  readonly incarnation: string;
  readonly checkpoint: Checkpoint;
  /** Yields all records, including those after the restore point. */
  records(): AsyncIterable<readonly LogRecord[]>;
  /** The log's own erasures whose events the records still hold. */
  readonly pending?: Erased | undefined;
}

export interface InheritanceOptions {
  readonly erasures?: readonly ExportedErasure[] | undefined;
  /** The erasures that the backup holds outside this log. */
  readonly later?: readonly Removal[] | undefined;
  /** Whether the restore may end before the backup does. */
  readonly isPartial: boolean;
}

interface Inherited {
  readonly incarnation: string;
  readonly start: StreamMachine;
  /** The backed-up stream's ancestors. Those in its records are missing if nothing required a scan. */
  readonly ancestors: readonly AncestorLog[];
  /** The events to remove from the records. */
  readonly leftOut: Erased | undefined;
  /** The events that the restored stream must list as erased. */
  readonly erased: CounterSet;
  /** The ancestor's erasure records. Empty if nothing required a scan. */
  readonly own: readonly OwnErasure[];
}

interface OwnErasure extends ErasurePart {
  readonly index: LogIndex;
}

/** A listed erasure may be later than any record. */
const AFTER_ALL_RECORDS: LogIndex = logIndex(Number.MAX_SAFE_INTEGER);

/** Determines the ancestors and the erasures that a restored stream inherits. */
export class Inheritance implements Lineage {
  readonly incarnation: string;
  readonly ancestors: readonly AncestorLog[];
  /** The ancestor's checkpoint, without erased data. */
  readonly checkpoint: Checkpoint;
  private readonly inherited: Inherited;

  private constructor(checkpoint: Checkpoint, inherited: Inherited) {
    const { incarnation, ancestors, leftOut } = inherited;
    this.incarnation = incarnation;
    this.ancestors = ancestors;
    this.checkpoint = leftOut === undefined ? checkpoint : purgeCheckpoint(checkpoint, leftOut);
    this.inherited = inherited;
  }

  /** Reads the whole backup if later records can affect earlier ones. */
  static async of(
    ancestor: AncestorBackup,
    { erasures = [], later = [], isPartial }: InheritanceOptions,
  ): Promise<Inheritance> {
    const { incarnation, checkpoint, pending } = ancestor;
    const start = checkpoint.before.index === 0 ? StreamMachine.initial() : StreamMachine.decode(checkpoint.state);
    let { ancestry } = start;
    const own: OwnErasure[] = [];
    for await (const records of isPartial || erasures.length + later.length > 0 ? ancestor.records() : [])
      for (const record of records) {
        ancestry = ancestry.after(record);
        if (record.kind === 'erasure') own.push({ index: record.index, ...decodeErasure(record.payload) });
      }
    const { ancestors } = ancestry;
    const listed = Removal.union(later).with(listedCounters({ incarnation, ancestors }, erasures));
    const leftOut = listed.isEmpty
      ? pending
      : Removal.union([listed, pending ?? Removal.NONE]).before(AFTER_ALL_RECORDS);
    const erased = CounterSet.union([listed.counters, ...own.map((each) => each.counters)]);
    return new Inheritance(checkpoint, { incarnation, start, ancestors, leftOut, erased, own });
  }

  /** Starts one pass over the records. */
  begin(): DescendantLog {
    return new DescendantLog(this.inherited);
  }
}

/** Converts the records of a backup into those of the restored stream. */
export class DescendantLog {
  /** Covers the records returned so far. */
  ancestry: Ancestry;
  private readonly inherited: Inherited;
  private readonly erasures: InheritedErasures;
  private lastCounter = 0;

  constructor(inherited: Inherited) {
    this.inherited = inherited;
    this.ancestry = inherited.start.ancestry;
    this.erasures = new InheritedErasures(inherited.erased, inherited.start.erasureIndex);
  }

  /** The number of events and copies that were left out so far. */
  get erasedEvents(): number {
    const { leftOut, start } = this.inherited;
    let count = 0;
    for (const [first, last] of CounterSet.union([
      leftOut?.counters ?? CounterSet.EMPTY,
      this.erasures.foundCopies,
    ]).ranges())
      count += this.ancestry.count(Math.max(first, start.nextCounter), Math.min(last, this.lastCounter));
    return count;
  }

  /** Removes the erased events and their copies from the next record. */
  take(record: LogRecord): LogRecord {
    const { leftOut } = this.inherited;
    this.ancestry = this.ancestry.after(record);
    this.lastCounter = record.firstCounter + record.eventCount - 1;
    const copies = this.erasures.observe(record);
    const purged = leftOut === undefined ? record : purgeRecord(record, leftOut);
    if (copies.length === 0) return asRestored(purged);
    return asRestored(purgeRecord(purged, Removal.NONE.with(CounterSet.of(copies)).before(AFTER_ALL_RECORDS)));
  }

  /** Returns the inherited erasures and the ancestry record. */
  closingRecords(tail: LogTail, schedules: readonly RecurringSchedule[]): LogRecord[] {
    const later = recurringRecordsOf(this.inherited.own.filter(({ index }) => index > tail.index));
    const records = this.erasures.recordsAfter(tail, this.ancestry, { schedules, records: later });
    // A restore point before an earlier restore cuts off its ancestry record, but that ancestor has these events too.
    const { ancestors, incarnation } = this.inherited;
    const cutOff = ancestors.map((each) => each.incarnation).filter((each) => !this.ancestry.descendsFrom(each));
    const record = ancestryRecord(tailAfterAll(tail, records), [...cutOff, incarnation]);
    this.ancestry = this.ancestry.after(record);
    return [...records, record];
  }
}
