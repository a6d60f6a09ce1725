import { Semaphore, type TimeSlices } from '../../async/index.ts';
import { CounterSet, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import { type ErasureSelector, requireAtMost } from '../../codecs/index.ts';
import type { Event, ScheduleKey } from '../../event/index.ts';
import {
  ERROR_ERASURE_MARK,
  erasureCommand,
  groupCommand,
  type RecurringSchedule,
  recurringErasure,
} from '../../state-machines/stream/index.ts';
import { isTaskNamespace } from '../../tasks/index.ts';
import { addKeysOf, type ErasedKeys } from '../append/erased-keys.ts';
import type { Erasure } from '../base/erasure.ts';
import type { StreamGroup } from '../base/stream-group.ts';
import type { Consumers } from '../consumers/consumers.ts';
import type { ErasureObserver } from '../context/observers.ts';
import type { EventIndex } from '../event-index/index.ts';
import type { EventLookup } from '../lookup/event-lookup.ts';
import type { RecurringSchedules } from '../schedule/recurring-schedules.ts';
import type { Scheduler } from '../schedule/scheduler.ts';
import { erasureRecords, erasuresThrough, type StoredErasurePart } from './erasure-records.ts';
import { selectsOccurrences } from './matcher.ts';
import { runOf } from './run-writes.ts';
import { ErasureSelection } from './selection.ts';

export interface ErasureRequest {
  readonly selector: ErasureSelector;
  readonly account: string;
  readonly reason: string;
  readonly maxEvents?: number | undefined;
  /** Absent if there is no continuous backup. */
  readonly backup?: BackupSearch | undefined;
}

/** Erases the events that only the backup holds, once it has the records up to `lastIndex`, or else counts them. */
export type BackupSearch = (
  erasure?: Pick<Erasure, 'id' | 'lastIndex'> & Pick<ErasureRequest, 'maxEvents'>,
) => Promise<ErasureCounts>;

export interface ErasureCounts {
  readonly events: number;
  readonly copies: number;
}

export interface EraserOptions {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly events: EventLookup;
  readonly slices: TimeSlices;
  readonly scheduler: Pick<Scheduler, 'cancelling'>;
  readonly recurring: Pick<RecurringSchedules, 'matching' | 'erasing'>;
  readonly consumers: Pick<Consumers, 'flushed'>;
  readonly erasedKeys: ErasedKeys;
  readonly observer: ErasureObserver | undefined;
}

/** Erases events on the stream's leader, one erasure at a time. */
export class Eraser {
  private readonly options: EraserOptions;
  /** An erasure holds this from start to end, but `queue` not while it waits for the backup. */
  private readonly erasures = new Semaphore(1);
  private readonly queue = new Semaphore(1);
  private queued = 0;

  constructor(options: EraserOptions) {
    this.options = options;
  }

  /** Counts the events that {@link erase} would erase now. */
  count(selector: ErasureSelector, backup?: BackupSearch): Promise<ErasureCounts> {
    return this.inTurn(this.erasures, async () => {
      const counts = await this.queue.run(async () => {
        const selection = await this.select(selector);
        await selection.requireNoOthers(selector.skipped?.() ?? []);
        const end = this.options.group.state.machine.nextCounter - 1;
        const schedules = this.options.recurring.matching(selectsOccurrences(selector));
        const retained = { events: await selection.countEvents(), copies: schedules.length };
        for await (const { length } of selection.copies([1, end])) retained.copies += length;
        return retained;
      });
      return sumOf(counts, await countExpired(backup));
    });
  }

  /**
   * Resolves when the events are hidden on this replica and in the backup. Rejects with OUTCOME_UNKNOWN if some of them
   * may have been erased. Any other error means that no event was erased.
   */
  erase(request: ErasureRequest): Promise<Erasure> {
    return this.inTurn(this.erasures, async () => {
      const { group, observer } = this.options;
      const { account, reason } = request;
      const writer = new ErasureWriter(this.options, request);
      try {
        const counts = await this.eraseWith(request, writer);
        const { timeMs } = group.state.machine;
        const erasure = { timeMs, account, reason, isComplete: true, ...writer.result, ...counts };
        observer?.erased(erasure);
        return erasure;
      } catch (cause) {
        const { id, events, copies } = writer.result;
        if (id === 0 || !(cause instanceof FlotillaError)) throw cause;
        const done = `erasure ${id} is incomplete (events: at least ${events}, copies: at least ${copies})`;
        const message = `${done}: ${cause.message}; once that is resolved, repeat the erasure`;
        throw new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
      }
    });
  }

  private async eraseWith(request: ErasureRequest, writer: ErasureWriter): Promise<ErasureCounts> {
    const { selector, maxEvents, backup } = request;
    const expired = await countExpired(maxEvents === undefined ? undefined : backup);
    await this.queue.run(() =>
      this.options.recurring.erasing(selectsOccurrences(selector), async (schedules) => {
        const selection = await this.select(selector);
        await selection.requireNoOthers(selector.skipped?.() ?? []);
        // A selection ends at a fixed event, so it cannot grow after this count.
        if (maxEvents !== undefined) requireAtMost(maxEvents, expired.events + (await selection.countEvents()));
        writer.begin(schedules);
        await this.run(selection, writer);
        // This record also erases the responses of webhook attempts that were in flight.
        await writer.append(backup === undefined);
      }),
    );
    if (backup === undefined) return writer.result;
    // The selector is never stored, so nothing can catch up later. Without its last record, the erasure is listed as
    // incomplete.
    const { id, lastIndex, events } = writer.result;
    const counts = await backup({ id, lastIndex, ...(maxEvents !== undefined && { maxEvents: maxEvents - events }) });
    await this.queue.run(() => writer.append(true));
    return sumOf(writer.result, counts);
  }

  /**
   * Yields the erasures that the log still holds, newest first. Unless `before` is 0, yields only erasures with a lower
   * id.
   */
  async *list(before: number): AsyncGenerator<Erasure, void, undefined> {
    const { group } = this.options;
    const { erasureIndex } = group.state.machine;
    const last = logIndex(before > 0 ? Math.min(before, erasureIndex) : erasureIndex);
    for await (const erasure of erasuresThrough(group, last)) if (before <= 0 || erasure.id < before) yield erasure;
  }

  /** Returns the last erasure record at or before an applied index, or undefined if the log has none. */
  async recordAt(index: LogIndex): Promise<StoredErasurePart | undefined> {
    const first = await erasureRecords(this.options.group, index).next();
    return first.done === true ? undefined : first.value;
  }

  private async run(selection: ErasureSelection, writer: ErasureWriter): Promise<void> {
    const { group, consumers } = this.options;
    const { groups, erasesErrorsFrom } = group.state.machine;
    // The log can hold the errors of a webhook that was deleted since.
    if (!groups.isUntouched && !Number.isFinite(erasesErrorsFrom))
      await group.execute(groupCommand(group.self, ERROR_ERASURE_MARK));
    if (selection.hasLinks) {
      // Added tags vanish with their events, so repeating an interrupted erasure would no longer find the copies.
      for await (const copies of selection.copies([1, group.state.machine.lastCounter]))
        await writer.add(copies, 'copies');
      await writer.flush();
    }
    for await (const events of selection.events()) await writer.add(events, 'events');
    // Repeat until no new copies are found. An event can be copied (for example parked) until its erasure is applied,
    // and a copy can be copied again.
    for (let from = 1, found = -1; found !== writer.result.copies;) {
      await writer.flush();
      await consumers.flushed();
      await group.confirmReadIndex();
      found = writer.result.copies;
      const end = group.state.machine.nextCounter - 1;
      for await (const copies of selection.copies([from, end])) await writer.add(copies, 'copies');
      if (writer.hasRuns)
        for await (const writes of selection.runWrites([from, end])) await writer.add(writes, 'copies');
      await writer.flush();
      from = end + 1;
    }
  }

  private async select(selector: ErasureSelector): Promise<ErasureSelection> {
    const { group, events } = this.options;
    await group.confirmReadIndex();
    const selection = new ErasureSelection(this.options, events, selector);
    await selection.readLinks();
    return selection;
  }

  /** Runs while no erasure searches or changes the stream. */
  exclusively<Result>(run: () => Promise<Result>): Promise<Result> {
    return this.inTurn(this.queue, run);
  }

  private async inTurn<Result>(queue: Semaphore, run: () => Promise<Result>): Promise<Result> {
    if (this.queued > LIMITS.waitingErasures)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many erasures are waiting on this stream; try again');
    this.queued++;
    try {
      return await queue.run(run);
    } finally {
      this.queued--;
    }
  }
}

/** A bucket that is down must not keep the events of the stream from being erased. */
async function countExpired(backup: BackupSearch | undefined): Promise<ErasureCounts> {
  const counts = await backup?.().catch((error: unknown) => {
    if (!(error instanceof FlotillaError) || error.code === 'INVALID_ARGUMENT') throw error;
    return undefined;
  });
  return counts ?? { events: 0, copies: 0 };
}

function sumOf(one: ErasureCounts, other: ErasureCounts): ErasureCounts {
  return { events: one.events + other.events, copies: one.copies + other.copies };
}

/** Collects the events of one erasure, and appends them in records of limited size. */
class ErasureWriter {
  /** The totals of the erasure records that have been applied. `id` is 0 until the first record is applied. */
  result: Pick<Erasure, 'id' | 'lastIndex' | 'events' | 'copies'> = {
    id: logIndex(0),
    lastIndex: logIndex(0),
    events: 0,
    copies: 0,
  };
  /** Whether it has received an event of a task. */
  hasRuns = false;
  private readonly options: EraserOptions;
  private readonly request: ErasureRequest;
  private term = 0;
  private readonly keys = new Set<number>();
  private counters: number[] = [];
  private scheduled: ScheduleKey[] = [];
  private counts = { events: 0, copies: 0 };
  /** The first record erases the events of these schedules, which count as copies. */
  private schedules: readonly RecurringSchedule[] = [];

  constructor(options: EraserOptions, request: ErasureRequest) {
    this.options = options;
    this.request = request;
  }

  /** Call it once the selection is fixed. */
  begin(schedules: readonly RecurringSchedule[]): void {
    this.schedules = schedules;
    this.counts.copies = schedules.length;
    this.term = this.options.group.term;
  }

  async add(events: readonly Event[], kind: keyof ErasureCounts): Promise<void> {
    for (const event of events) {
      const { id, timestampMs, deliverAt = 0 } = event;
      addKeysOf(event, this.keys);
      if (isTaskNamespace(event.namespace)) {
        this.hasRuns = true;
        // The writes of a run have conditions on its own namespace.
        addKeysOf({ ...event, namespace: runOf(event) }, this.keys);
      }
      this.counts[kind]++;
      if (deliverAt > timestampMs) this.scheduled.push([deliverAt, id.counter]);
      if (this.counters.push(id.counter) === LIMITS.erasureRecordEvents) await this.flush();
    }
  }

  async flush(): Promise<void> {
    if (this.counters.length > 0) await this.append(false);
  }

  async append(isLast: boolean): Promise<void> {
    const { group, scheduler } = this.options;
    const { account, reason } = this.request;
    const { counts, result } = this;
    const id = result.id === 0 ? undefined : result.id;
    const counters = CounterSet.of(this.counters);
    const lastIndex = await scheduler.cancelling(this.scheduled, async (cancelled, through): Promise<LogIndex> => {
      // Another leader may have erased or copied events meanwhile.
      if (group.term !== this.term) throw new FlotillaError('NOT_LEADER', 'the leader changed during the erasure');
      const { erasureIndex: previous, begin, recurring: state } = group.state.machine;
      const recurring = state && id === undefined ? recurringErasure(state, this.schedules) : undefined;
      const { firstCounter } = begin;
      const part = { previous, id, counters, ...counts, firstCounter, cancelled, recurring, account, reason, isLast };
      this.options.erasedKeys.add(group.term, group.state.machine.revisionIndex, this.keys);
      return (await group.execute(erasureCommand(group.self, part, through))).index;
    });
    const events = result.events + counts.events;
    const copies = result.copies + counts.copies;
    this.result = { id: id ?? lastIndex, lastIndex, events, copies };
    [this.counters, this.scheduled, this.counts] = [[], [], { events: 0, copies: 0 }];
    this.keys.clear();
    await group.redaction();
  }
}
