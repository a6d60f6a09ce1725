import { advanced, counter, LIMITS, type LogIndex, logIndex, present, type Work } from '../base/index.js';
import type { EventId, NamespaceFilter } from '../event/index.js';
import { batchesOf, type LogRecord, openingStoredBatch } from '../wire/index.js';
import { type Descendant, Descent } from './descent.js';
import type { CommittedLog, Lineage, StreamLog, Turns } from './ports.js';
import { inTurns } from './read-turns.js';
import type { RecentParents } from './recent-parents.js';

/** An event, and how far what it caused is sought. */
export interface Ancestor {
  readonly id: EventId;
  /** The record that holds it. */
  readonly index: LogIndex;
  /** 1: only what it caused itself. */
  readonly maxDepth: number;
  /** Events of other namespaces are left out, with all that they caused. */
  readonly within?: NamespaceFilter | undefined;
}

/** The committed records of a stream, and what is known of their parents. */
export interface TracedLog {
  readonly group: CommittedLog;
  readonly stored: Pick<StreamLog, 'addChildren' | 'indexedThrough'>;
  readonly recent: RecentParents;
}

/**
 * What an event caused, directly or not, in the order of the log up to record `through`, which is committed: by the
 * indexes of sealed segments, of which most are passed over, and by the records that none covers. Throws
 * POSITION_REMOVED where the log's begin overtakes it.
 */
export async function* descendantsOf(
  { id, index, maxDepth, within }: Ancestor,
  through: LogIndex,
  log: TracedLog,
  turns: Turns,
): AsyncGenerator<readonly Descendant[], void, undefined> {
  const { stored, recent } = log;
  recent.forget(stored.indexedThrough(through));
  const descent = new Descent(id, maxDepth, within);
  for (let next = index; next <= through; ) {
    const known = await stored.addChildren(descent, next, through);
    const last = known ?? (await addRead(descent, next, through, log, turns));
    const { events, isWhole } = descent.take();
    if (events.length > 0) yield events;
    if (isWhole) next = advanced(next, logIndex(last + 1), 'tracing an event');
    if (turns.isDue) await turns.next();
  }
}

/** Returns the last record that was looked at. */
async function addRead(
  lineage: Lineage,
  from: LogIndex,
  to: LogIndex,
  { group, recent }: TracedLog,
  turns: Turns,
): Promise<LogIndex> {
  const records = await group.read(from, to, LIMITS.readChunkBytes);
  await inTurns(turns, addingChildren(lineage, records, recent));
  return present(records.at(-1), 'a read returns at least one record').index;
}

/** So many events are looked at without an interruption. */
const EVENTS_AT_ONCE = 1024;

function* addingChildren(lineage: Lineage, records: readonly LogRecord[], recent: RecentParents): Work<void> {
  for (const record of records) {
    const { kind, index, firstCounter, eventCount } = record;
    if (kind !== 'events' || firstCounter + eventCount <= lineage.begin || firstCounter >= lineage.end) continue;
    if (!recent.mayHoldChildren(index, lineage)) continue;
    let [least, most] = [Number.POSITIVE_INFINITY, 0];
    for (const batch of batchesOf(record)) {
      yield;
      const { baseCounter, actor, timestampMs, count } = batch.header;
      const body = yield* openingStoredBatch(batch);
      if (body.columns.parents === undefined) continue;
      for (let position = 0; position < count; position++) {
        if (position % EVENTS_AT_ONCE === 0) yield;
        const parentId = body.parentOf(position);
        if (parentId === undefined) continue;
        least = Math.min(least, parentId.counter);
        most = Math.max(most, parentId.counter);
        const id = { counter: counter(baseCounter + position), actor };
        if (!lineage.wants(id, parentId)) continue;
        const [namespace, type] = [body.namespaceOf(position), body.typeOf(position)];
        lineage.add({ id, parentId, namespace, type, timestampMs });
      }
    }
    recent.note(index, { least, most });
  }
}
