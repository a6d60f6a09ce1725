import { runSliced } from '../../../async/index.js';
import { LIMITS, logIndex, type Work } from '../../../base/index.js';
import { batchesOf, eventIn, type LogRecord, openingStoredBatch } from '../../../codecs/index.js';
import { ERASED_NAMESPACE } from '../../../event/index.js';
import type { CounterRange } from '../../../state-machines/stream/index.js';
import { indexFrom } from '../../base/stream-group.js';
import type { GroupFilter, QueuedEvent } from '../../lookup/due-copies.js';
import type { ScannedLog } from '../../lookup/log-scan.js';
import { viewed } from '../../lookup/selected.js';

/** The first record often has all the events that are wanted, so reads start with one record and grow. */
const GROWTH = 8;
const RECORDS_MAX = 1024;
const BYTES_MAX = LIMITS.readChunkBytes / 4;
const EVENTS_PER_YIELD = 512;

/** Reads the log event by event. Unlike `scanLog`, it decodes nothing beyond the last event that is wanted. */
export class RecordScan {
  /** The number of events that all calls have passed, matching or not. */
  passed = 0;
  private readonly log: ScannedLog;
  private readonly filter: GroupFilter;
  private through = 0;

  constructor(log: ScannedLog, filter: GroupFilter) {
    this.log = log;
    this.filter = filter;
  }

  /**
   * Calls `visit` for the matching events of an applied range until it returns false, or about `maxEvents` have been
   * passed. Returns the counter up to which it has visited all. Rejects if retention removes a part of the range.
   */
  async run([first, last]: CounterRange, maxEvents: number, visit: (event: QueuedEvent) => boolean): Promise<number> {
    const { group, slices } = this.log;
    const { appliedIndex } = group.state.machine;
    const until = this.passed + maxEvents;
    this.through = first - 1;
    let next = first > last ? undefined : await indexFrom(group, first);
    for (let count = 1; next !== undefined && next <= appliedIndex; count = Math.min(RECORDS_MAX, count * GROWTH)) {
      const records = await group.read(next, logIndex(Math.min(appliedIndex, next + count - 1)), BYTES_MAX);
      const isStopped = await runSliced(slices, this.visiting(records, last, visit));
      if (isStopped || this.passed >= until) return this.through;
      next = logIndex(next + records.length);
    }
    return last;
  }

  private *visiting(
    records: readonly LogRecord[],
    last: number,
    visit: (event: QueuedEvent) => boolean,
  ): Work<boolean> {
    const { filter } = this;
    for (const batch of records.flatMap((record) => (record.kind === 'events' ? batchesOf(record) : []))) {
      const { baseCounter, count } = batch.header;
      if (count === 0 || baseCounter + count - 1 <= this.through) continue;
      const body = yield* openingStoredBatch(batch);
      for (let position = Math.max(0, this.through + 1 - baseCounter); position < count; position++) {
        this.through = Math.min(last, baseCounter + position);
        if (baseCounter + position > last) return true;
        if (++this.passed % EVENTS_PER_YIELD === 0) yield;
        const namespace = body.namespaceOf(position);
        if (namespace === ERASED_NAMESPACE || !filter.namespaces.matches(namespace)) continue;
        const stored = eventIn(batch, body, position);
        if (filter.condition !== undefined && !(yield* filter.condition(stored))) continue;
        const event = viewed(stored, filter);
        if (event !== undefined && !visit(event)) return true;
      }
    }
    return this.through >= last;
  }
}
