/** Applies added tags to the records of a scan. */
import { runSliced, type TimeSlices } from '../../../async/index.ts';
import type { Work } from '../../../base/index.ts';
import {
  batchesOf,
  eventIn,
  type LogRecord,
  openingStoredBatch,
  packBody,
  plainSizeOf,
  queriedFieldsOf,
} from '../../../codecs/index.ts';
import {
  BATCH_HEADER_BYTES,
  ERASED_NAMESPACE,
  type Event,
  matchesItems,
  type NewEvent,
  type Query,
  type StoredBatch,
  writeBatchHeader,
} from '../../../event/index.ts';
import type { LogMatches } from '../../base/ports.ts';
import type { LinkReader } from './link-reader.ts';
import { type Links, withAdded } from './links.ts';

type ScannedRecords = LogMatches & { readonly kind: 'records' };

const EVENTS_AT_ONCE = 64;
const NAMES_AT_ONCE = 16;
/** Encoding a record again costs a few times as much as decoding its events. */
const REWRITTEN_SHARE_MAX = 1 / 4;

/** The records must be consecutive. */
export async function applyAddedTags(
  reader: LinkReader,
  found: ScannedRecords,
  query: Query,
  slices: TimeSlices,
): Promise<LogMatches> {
  const first = found.records[0];
  const last = found.records.at(-1);
  if (first === undefined || last === undefined) return found;
  const links = await reader.between(first.firstCounter, last.firstCounter + last.eventCount - 1, slices);
  return links.size === 0 ? found : await runSliced(slices, addingTags(found, links, query));
}

/**
 * If few records have added tags, encodes those again, so that the others need no decoding. Only the `payload` of such
 * a record changes. Otherwise returns the matching events.
 */
function* addingTags({ records, through }: ScannedRecords, links: Links, query: Query): Work<LogMatches> {
  const linked = new Set(records.filter((record) => hasLinks(record, links)));
  const bytes = sizeOf(records);
  if (sizeOf([...linked]) > REWRITTEN_SHARE_MAX * bytes)
    return { kind: 'events', events: yield* matching(records, links, query), bytes, through };
  const tagged: LogRecord[] = [];
  for (const record of records) tagged.push(linked.has(record) ? yield* rewriting(record, links) : record);
  return { kind: 'records', records: tagged, through };
}

function sizeOf(records: readonly LogRecord[]): number {
  return records.reduce((sum, record) => sum + plainSizeOf(record), 0);
}

function hasLinks({ firstCounter, eventCount }: LogRecord, links: Links): boolean {
  for (let at = 0; at < eventCount; at++) if (links.has(firstCounter + at)) return true;
  return false;
}

function* rewriting(record: LogRecord, links: Links): Work<LogRecord> {
  const pieces: Uint8Array[] = [];
  for (const batch of batchesOf(record)) {
    const { body, checksum } = packBody(yield* taggedEvents(batch, links));
    const header = Buffer.allocUnsafe(BATCH_HEADER_BYTES);
    writeBatchHeader(header, 0, { ...batch.header, bodyLength: body.byteLength, bodyChecksum: checksum });
    pieces.push(header, body);
  }
  return { ...record, payload: Buffer.concat(pieces) };
}

function* taggedEvents(batch: StoredBatch, links: Links): Work<NewEvent[]> {
  const body = yield* openingStoredBatch(batch);
  const events: NewEvent[] = [];
  for (let position = 0; position < body.count; position++) {
    if (position % EVENTS_AT_ONCE === 0) yield;
    events.push(withAdded(eventIn(batch, body, position), links.get(batch.header.baseCounter + position)));
  }
  return events;
}

function* matching(records: readonly LogRecord[], links: Links, { namespaces, items }: Query): Work<Event[]> {
  const events: Event[] = [];
  for (const batch of records.flatMap((record) => (record.kind === 'events' ? batchesOf(record) : []))) {
    const body = yield* openingStoredBatch(batch);
    const wanted: boolean[] = [];
    for (const name of body.namespaces)
      if (wanted.push(name !== ERASED_NAMESPACE && namespaces.matches(name)) % NAMES_AT_ONCE === 0) yield;
    for (let position = 0; position < body.count; position++) {
      if (position % EVENTS_AT_ONCE === 0) yield;
      if (!wanted[body.namespaceIndexOf(position)]) continue;
      const added = links.get(batch.header.baseCounter + position);
      if (items === undefined || matchesItems(items, withAdded(queriedFieldsOf(body, position), added)))
        events.push(withAdded(eventIn(batch, body, position), added));
    }
  }
  return events;
}
