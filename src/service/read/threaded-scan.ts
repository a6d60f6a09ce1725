import { LIMITS } from '../../base/index.ts';
import {
  type EncodedEvents,
  fitOnePack,
  type LogRecord,
  namespacesIn,
  packGathered,
  plainSizeOf,
  type ScanTask,
  transferable,
} from '../../codecs/index.ts';
import { type Event, type NamespaceFilter, readBatch, skipEmptyBatches } from '../../event/index.ts';
import type { LogMatches } from '../../stream/index.ts';
import type { ReadPlan, ReadRange } from './read-request.ts';
import { memoryOf, type Reader } from './read-resources.ts';

type ScanOptions = Pick<ScanTask, 'backwards' | 'format' | 'incarnation'> & {
  readonly onChunk: (chunk: EncodedEvents) => Promise<void> | undefined;
};

const SAMPLED_RECORDS = 8;
const SAMPLED_NAMES = 16;
/**
 * Limits the sampled text, because sampling cannot be interrupted and matching takes time in proportion to a name's
 * length.
 */
const SAMPLED_CHARACTERS = 4096;

/** Runs the large steps of one read on worker threads. Any remaining work falls back to the event loop. */
export class ThreadedScan {
  private readonly plan: ReadPlan;
  private readonly reader: Reader;
  private readonly options: ScanOptions;
  /** The number of events in earlier steps. */
  private passed = 0;

  constructor(plan: ReadPlan, reader: Reader, options: ScanOptions) {
    this.plan = plan;
    this.reader = reader;
    this.options = options;
  }

  /** Whether the step is large enough for a thread and one is available. If so, call {@link run} immediately. */
  accepts(range: ReadRange, found: LogMatches, limit: number): boolean {
    const { threads } = this.reader;
    if (threads === undefined) return false;
    const records = found.kind === 'records' ? recordsIn(range, found.records) : [];
    const count = found.kind === 'events' ? found.events.length : sum(records, ({ eventCount }) => eventCount);
    const bytes = found.kind === 'events' ? found.bytes : sum(records, plainSizeOf);
    // If a `where` filter has not reached a small limit yet, it will probably examine as many events again.
    const expected = this.plan.hasWhere ? limit + this.passed : limit;
    this.passed += count;
    const worthwhile = LIMITS.scanBytesMin / (bytes / count + LIMITS.scanEventOverheadBytes);
    if (count === 0 || Math.min(count, expected) < worthwhile) return false;
    if (found.kind === 'events') return canGather(found.events) && threads.requestScan();
    return count * matchingShare(records, range.filter.namespaces) >= worthwhile && threads.requestScan();
  }

  /** Returns the part of the range that the caller must still scan in this step, if any. */
  async run(range: ReadRange, found: LogMatches, limit: number): Promise<ReadRange | undefined> {
    const { reader } = this;
    const { onChunk, ...options } = this.options;
    const common = { filterKey: this.plan.filterKey(), ...options };
    const inputKind = found.kind === 'events' ? 'gathered' : 'batches';
    let input = inputOf(range, found);
    const heldBytes = memoryOf(found) + input.byteLength;
    for (let rest = range, missing = limit; ;) {
      const { afterCounter, beforeCounter } = rest;
      reader.hold(heldBytes);
      const task: ScanTask = { input, inputKind, afterCounter, beforeCounter, limit: missing, ...common };
      const result = await reader.threads?.scan(task);
      reader.requireConnected();
      if (result === undefined) return rest;
      const { chunks, through } = result;
      reader.hold(heldBytes + sum(chunks, ({ bytes }) => bytes.byteLength));
      for (const chunk of chunks) await onChunk(chunk);
      if (result.isComplete) return undefined;
      if (through === undefined) return rest;
      rest = options.backwards ? { ...rest, beforeCounter: through } : { ...rest, afterCounter: through };
      missing -= sum(chunks, ({ count }) => count);
      input = result.input;
    }
  }
}

function recordsIn({ isSince, isBehind }: ReadRange, records: readonly LogRecord[]): LogRecord[] {
  return records.filter((record) => record.eventCount > 0 && isSince(record) && !isBehind(record));
}

function inputOf(range: ReadRange, found: LogMatches): ScanTask['input'] {
  if (found.kind === 'events') return transferable(packGathered(found.events));
  return transferable(Buffer.concat(recordsIn(range, found.records).map(({ payload }) => payload)));
}

/**
 * Whether the events may be packed together. Packing cannot be interrupted, and its format limits the distance between
 * counters.
 */
function canGather(events: readonly Event[]): boolean {
  return events.length <= LIMITS.scanGatheredEvents && fitOnePack(events[0], events.at(-1));
}

/**
 * Estimates the share of events in matching namespaces. Skipping the other events is cheaper than copying them to a
 * thread.
 */
function matchingShare(records: readonly LogRecord[], namespaces: NamespaceFilter): number {
  const names: string[] = [];
  const stride = Math.ceil(records.length / SAMPLED_RECORDS);
  for (const { payload } of records.filter((_, at) => at % stride === 0)) {
    const batch = readBatch(payload, skipEmptyBatches(payload, 0));
    if (batch !== undefined) names.push(...namespacesIn(batch.body, SAMPLED_NAMES));
    if (sum(names, ({ length }) => length) >= SAMPLED_CHARACTERS) break;
  }
  return names.length === 0 ? 1 : names.filter((name) => namespaces.matches(name)).length / names.length;
}

function sum<Item>(items: readonly Item[], amountOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
