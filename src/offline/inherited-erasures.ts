import { CounterSet, finish, LIMITS, type LogIndex, logIndex, term } from '../base/index.ts';
import {
  batchesOf,
  eventIn,
  type LogRecord,
  type LogTail,
  openingStoredBatch,
  sealRecord,
  tailAfter,
} from '../codecs/index.ts';
import {
  ERASED_NAMESPACE,
  type Event,
  SCHEDULE_FLAG,
  type ScheduleKey,
  type StoredBatch,
  scheduledIn,
  schedulePartsIn,
} from '../event/index.ts';
import {
  type Ancestry,
  decodeErasure,
  decodeScheduleUpdate,
  encodeErasure,
  type RecurringErasure,
  type RecurringSchedule,
  without,
} from '../state-machines/stream/index.ts';
import { copiedEvent } from '../stream/index.ts';

const REASON = 'erased before a restore or recovery';

/**
 * Records erasures that a log does not know of, as its leader would have: with the copies of their events, and with
 * the cancellation of those that are still scheduled.
 */
export class InheritedErasures {
  private readonly erased: CounterSet;
  private readonly copies = new Set<number>();
  private readonly recorded: CounterSet[] = [];
  /** The erased events that are pending on the schedule, by counter. */
  private readonly scheduled = new Map<number, ScheduleKey>();
  private erasureIndex: LogIndex;

  /** `erasureIndex` is the log's last erasure record, unless {@link observe} sees another. */
  constructor(erased: CounterSet, erasureIndex: LogIndex) {
    this.erased = erased;
    this.erasureIndex = erasureIndex;
  }

  get foundCopies(): CounterSet {
    return CounterSet.of(this.copies);
  }

  /**
   * Call this with each record in order. Returns the record's copies of erased events, which a list lacks if they were
   * made after the two streams had parted.
   */
  observe(record: LogRecord): number[] {
    if (record.kind === 'erasure') {
      const { counters, cancelled } = decodeErasure(record.payload);
      this.recorded.push(counters);
      this.unschedule(cancelled);
      this.erasureIndex = record.index;
    }
    if (record.kind !== 'events') return [];
    for (const part of schedulePartsIn(record.payload)) {
      if (part.header.flags === SCHEDULE_FLAG) this.unschedule(decodeScheduleUpdate(part.body).keys);
      else this.schedule(part);
    }
    return this.erased.last === 0 ? [] : this.copiesIn(record);
  }

  /** Returns one erasure, in records of limited size, with the events that no observed erasure lists. */
  recordsAfter(end: LogTail, { counterGaps }: Ancestry, inherited?: InheritedSchedules): LogRecord[] {
    const { foundCopies } = this;
    const excluded = CounterSet.union([
      ...this.recorded,
      ...counterGaps.map(({ gapStart, nextCounter }) => CounterSet.range(gapStart, nextCounter - 1)),
      CounterSet.range(end.nextCounter, LIMITS.counterMax),
    ]);
    const ranges = [...without([...CounterSet.union([this.erased, foundCopies]).ranges()], [...excluded.ranges()])];
    const keys = [...this.scheduled.values()];
    const records: LogRecord[] = [];
    let recurring = inherited && erasureOf(inherited, CounterSet.ofRanges(ranges), end.index);
    for (let tail = end; ranges.length + keys.length > 0 || recurring !== undefined; recurring = undefined) {
      const some = ranges.splice(0, LIMITS.erasureRecordEvents);
      const counters = CounterSet.ofRanges(some);
      const events = CounterSet.ofRanges(without(some, [...foundCopies.ranges()])).size;
      const cancelled = keys.splice(0, LIMITS.erasureRecordEvents);
      const payload = encodeErasure({
        previous: records.at(-1)?.index ?? this.erasureIndex,
        id: records.length === 0 ? undefined : logIndex(end.index + 1),
        counters,
        events,
        copies: counters.size - events,
        firstCounter: 1,
        cancelled,
        recurring,
        account: '',
        reason: REASON,
        isLast: ranges.length + keys.length === 0,
      });
      const header = { term: term(Math.max(1, tail.term)), eventCount: 0, payloadBytes: payload.byteLength };
      const record = sealRecord(tail, { kind: 'erasure', ...header }, (target) => target.set(payload));
      records.push(record);
      tail = tailAfter(record);
    }
    return records;
  }

  /** An erasure in a backup leaves blanks that no list names. */
  private schedule(batch: StoredBatch): void {
    const reader = finish(openingStoredBatch(batch));
    for (const key of scheduledIn(batch)) {
      const isBlank = reader.namespaceOf(key[1] - batch.header.baseCounter) === ERASED_NAMESPACE;
      if (isBlank || this.erased.has(key[1])) this.scheduled.set(key[1], key);
    }
  }

  private unschedule(keys: readonly ScheduleKey[]): void {
    for (const [, counter] of keys) this.scheduled.delete(counter);
  }

  private copiesIn(record: LogRecord): number[] {
    const found: number[] = [];
    for (const batch of batchesOf(record)) {
      const reader = finish(openingStoredBatch(batch));
      if (!reader.namespaces.some((namespace) => namespace.startsWith('/$'))) continue;
      for (let position = 0; position < reader.count; position++) {
        const event = eventIn(batch, reader, position);
        if (!this.isCopyOfErased(event)) continue;
        this.copies.add(event.id.counter);
        found.push(event.id.counter);
      }
    }
    return found;
  }

  private isCopyOfErased(event: Event): boolean {
    const original = copiedEvent(event);
    if (original === undefined) return false;
    const { counter } = original.id;
    return this.erased.has(counter) || this.copies.has(counter) || this.isCopyOfErased(original);
  }
}

interface InheritedSchedules {
  readonly schedules: readonly RecurringSchedule[];
  /** The `recurring` records that the erasures after the restore point list. */
  readonly records: CounterSet;
}

/** A list of erasures has only counters, so a schedule also loses its event if its last occurrence is among them. */
function erasureOf(
  { schedules, records }: InheritedSchedules,
  erased: CounterSet,
  end: number,
): RecurringErasure | undefined {
  const repeating = schedules.flatMap(({ last, eventIndex }) =>
    last && erased.has(last.id.counter) ? eventIndex : [],
  );
  const listed = CounterSet.ofRanges(without([...records.ranges()], [[end + 1, Number.MAX_SAFE_INTEGER]]));
  const all = CounterSet.union([listed, CounterSet.of(repeating)]);
  return all.size === 0 ? undefined : { records: all.encode(), through: 0 };
}
