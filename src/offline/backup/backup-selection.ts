import { CounterSet } from '../../base/index.js';
import { type RecurringEvent, recurringEventIn, StreamMachine } from '../../machine/stream/index.js';
import { type ErasureMatcher, parseRecurringEvent, selectsOccurrences } from '../../stream/index.js';
import { batchesOf, type Checkpoint, type ErasureSelector, eventsOf, type LogRecord } from '../../wire/index.js';

export interface ErasureCounts {
  events: number;
  copies: number;
}

/** Gives the matcher the added tags, which follow their events in the log. */
export async function readLinks(
  log: AsyncIterable<readonly LogRecord[]>,
  { addedTags }: ErasureMatcher,
): Promise<void> {
  if (addedTags.areNeeded) for await (const records of log) for (const record of records) addedTags.add(record);
}

/** Finds the events and copies that an erasure covers, and adds those that are not yet `counted` to `counts`. */
export async function selectErased(
  log: AsyncIterable<readonly LogRecord[]>,
  matcher: ErasureMatcher,
  counts: ErasureCounts,
  counted = CounterSet.EMPTY,
): Promise<CounterSet> {
  const sets: CounterSet[] = [];
  for await (const records of log) {
    const counters: number[] = [];
    for (const batch of records.flatMap((record) => (record.kind === 'events' ? batchesOf(record) : [])))
      for (const event of eventsOf(batch)) {
        const isCopy = matcher.isCopyOfSelected(event);
        if (!isCopy && !matcher.selects(event)) continue;
        if (!counted.has(event.id.counter)) counts[isCopy ? 'copies' : 'events']++;
        counters.push(event.id.counter);
      }
    sets.push(CounterSet.of(counters));
  }
  return CounterSet.union(sets);
}

/** Finds the events of current and former recurring schedules that an erasure covers. */
export class ScheduleSearch {
  private readonly selects: ReturnType<typeof selectsOccurrences>;
  private readonly indexes = new Set<number>();

  constructor(selector: ErasureSelector) {
    this.selects = selectsOccurrences(selector);
  }

  /** The indexes of the records that stored them. */
  get found(): CounterSet {
    return CounterSet.of(this.indexes);
  }

  /** Passes the records on, so that the backup is read only once. */
  async *through(
    { before, state }: Checkpoint,
    log: AsyncIterable<readonly LogRecord[]>,
  ): AsyncGenerator<readonly LogRecord[]> {
    const schedules = before.index === 0 ? undefined : StreamMachine.decode(state).recurring?.schedules;
    for (const { event, eventIndex } of schedules ?? []) this.test(event, eventIndex);
    for await (const records of log) {
      for (const { kind, payload, index } of records)
        if (kind === 'recurring') this.test(recurringEventIn(payload), index);
      yield records;
    }
  }

  private test(event: RecurringEvent | undefined, index: number): void {
    if (event !== undefined && this.selects(parseRecurringEvent(event))) this.indexes.add(index);
  }
}
