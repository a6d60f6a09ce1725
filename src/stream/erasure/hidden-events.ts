import { runSliced, type TimeSlices } from '../../async/index.ts';
import { CounterSet, ignoreFailure, LIMITS, type LogIndex, logIndex, type Work } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { Redaction } from '../../raft-group/index.ts';
import { type Erased, Removal } from '../../state-machines/stream/index.ts';
import type { StoredPurge } from '../base/ports.ts';
import type { StreamGroup } from '../base/stream-group.ts';
import { erasureRecords } from './erasure-records.ts';
import { purgingRecord } from './purged-record.ts';

/** The events of the erasure records that were loaded together. */
interface Loaded extends Erased {
  /** The log time of the oldest of these records. */
  readonly timeMs: number;
}

/** The erased events that this replica has not purged yet. They are loaded from the erasure records in its log. */
export class HiddenEvents {
  private readonly group: StreamGroup;
  private readonly stored: StoredPurge | undefined;
  private readonly slices: TimeSlices;
  private readonly onLoaded: (counters: CounterSet) => void;
  private loaded: Loaded[] = [];
  private loadedThrough: LogIndex;
  private loading: Promise<PendingPurge | undefined> | undefined;
  private redaction: PendingPurge | undefined;

  /** `onLoaded` receives the events of new erasures, without the expired ones. */
  constructor(
    group: StreamGroup,
    stored: StoredPurge | undefined,
    slices: TimeSlices,
    onLoaded: HiddenEvents['onLoaded'],
  ) {
    this.group = group;
    this.stored = stored;
    this.slices = slices;
    this.onLoaded = onLoaded;
    this.loadedThrough = stored?.through ?? logIndex(0);
  }

  /**
   * Returns the redaction that hides the events of every applied erasure. If an erasure record cannot be read, this
   * rejects, and so do all reads.
   */
  current(): (Redaction & Erased) | undefined | Promise<(Redaction & Erased) | undefined> {
    const { erasureIndex } = this.group.state.machine;
    if (erasureIndex <= this.loadedThrough) return this.redaction;
    this.stored?.recordErasure(erasureIndex);
    if (this.loading === undefined) {
      this.loading = this.load().finally(() => {
        this.loading = undefined;
      });
      this.loading.catch(ignoreFailure);
    }
    return this.loading;
  }

  /** The log time of the oldest loaded erasure that is not purged, or 0. */
  get oldestMs(): number {
    return this.loaded[0]?.timeMs ?? 0;
  }

  /** Forgets the erasures up to a record, once no file or cache of this replica holds their events. */
  purged(through: LogIndex): void {
    this.loaded = this.loaded.filter((each) => each.through > through);
    this.redaction = this.loaded.length === 0 ? undefined : this.redactionOf(this.loaded);
  }

  private redactionOf(loaded: readonly Erased[]): PendingPurge {
    return new PendingPurge(this.loadedThrough, loaded, this.group.state.machine.erasesErrorsFrom, this.slices);
  }

  private async load(): Promise<PendingPurge | undefined> {
    const { group } = this;
    while (group.state.machine.erasureIndex > this.loadedThrough) {
      const through = group.state.machine.erasureIndex;
      const listed: Removal[] = [];
      let previous = through;
      let firstCounter = 1;
      let timeMs = 0;
      for await (const part of erasureRecords(group, through, this.loadedThrough)) {
        listed.push(Removal.listedBy([part]));
        firstCounter = Math.max(firstCounter, part.firstCounter);
        ({ previous, timeMs } = part);
      }
      // The events of a deleted erasure record are gone from the log, but not necessarily from the index.
      if (previous > this.loadedThrough) firstCounter = Math.max(firstCounter, group.begin.nextCounter);
      const erased = Removal.union(listed);
      const added = { timeMs, ...erased.with(CounterSet.range(1, firstCounter - 1)).before(through) };
      this.loaded.push(added);
      this.loadedThrough = through;
      this.redaction = this.redactionOf(this.redaction ? [this.redaction, added] : [added]);
      this.onLoaded(erased.counters);
    }
    return this.redaction;
  }
}

/** Purges records as they are read. It keeps the latest results, because encoding a large batch again is slow. */
class PendingPurge implements Redaction {
  readonly through: LogIndex;
  readonly counters: CounterSet;
  readonly recurring: CounterSet;
  readonly erasesErrorsFrom: number;
  private readonly recent = new Map<LogIndex, LogRecord>();
  private recentBytes = 0;
  /** The records that are being encoded over several time slices. Concurrent reads share that work. */
  private readonly running = new Map<LogIndex, Promise<LogRecord>>();
  private readonly slices: TimeSlices;

  constructor(through: LogIndex, loaded: readonly Erased[], erasesErrorsFrom: number, slices: TimeSlices) {
    this.erasesErrorsFrom = erasesErrorsFrom;
    this.slices = slices;
    this.through = through;
    const { counters, recurring } = Removal.union(loaded);
    this.counters = counters;
    this.recurring = recurring;
  }

  apply(records: readonly LogRecord[], done: LogRecord[] = []): LogRecord[] | Promise<LogRecord[]> {
    for (let record = records[done.length]; record !== undefined; record = records[done.length]) {
      const purged = this.recent.get(record.index) ?? this.running.get(record.index) ?? this.purge(record);
      if (purged instanceof Promise) return purged.then((each) => this.apply(records, done.concat(each)));
      done.push(purged);
    }
    return done;
  }

  private purge(record: LogRecord): LogRecord | Promise<LogRecord> {
    const purged = runSliced(this.slices, this.purging(record));
    if (!(purged instanceof Promise)) return purged;
    const running = purged.finally(() => this.running.delete(record.index));
    this.running.set(record.index, running);
    return running;
  }

  private *purging(record: LogRecord): Work<LogRecord> {
    const purged = yield* purgingRecord(record, this);
    if (purged === record) return record;
    for (const [index, { bytes }] of this.recent) {
      if (this.recentBytes + purged.bytes.byteLength <= LIMITS.hiddenRecordBytes) break;
      this.recent.delete(index);
      this.recentBytes -= bytes.byteLength;
    }
    this.recent.set(record.index, purged);
    this.recentBytes += purged.bytes.byteLength;
    return purged;
  }
}
