import type { TimeSlices } from '../../../async/index.ts';
import { ByteSink, type Work } from '../../../base/index.ts';
import { type LogRecord, plainSizeOf, writeRow, writeRowNamespace } from '../../../codecs/index.ts';
import { type Event, hasTagNamed, NO_TAGS, tagNameOf } from '../../../event/index.ts';
import { linkHeaderOf } from '../../../state-machines/stream/index.ts';
import { type CountedLog, eventsAt } from '../links/events-at.ts';
import { decodeLinks, withAdded } from '../links/links.ts';
import { componentKeysOf } from './component-keys.ts';
import { KEY_KINDS, keyOf, linkKey, tagKey, typeHashOf, typeKey } from './keys.ts';
import { type EventSink, FORMS, writeIdsPosting, writeRowsPosting } from './posting.ts';
import { BYTES_PER_ID, COPIED_TAGS, FEW_IDS, LOG_BYTES, LOG_SHARE } from './record-keys.ts';

/*
 * A link record indexes its events again, with all their tags, under link keys. These postings have the log index of
 * the events, not of the link, so a query reads them in their original order. It then drops the outdated copies.
 *
 * The link keys of types and components list only the tag names that the events lacked when they were appended.
 */

/** The linked events of one record, with their added tags. */
export interface LinkedEvents {
  readonly index: number;
  readonly recordBytes: number;
  readonly events: readonly Event[];
  /** For each event, the added tags whose names are new to it. */
  readonly gained: readonly (readonly string[] | undefined)[];
}

/** The positions of a key's events in {@link LinkedEvents}, and the size of their copies. */
interface KeyEvents {
  readonly positions: number[];
  bytes: number;
}

const EVENTS_AT_ONCE = 256;

/** Reads everything first, because a memory table cannot take back the postings of a record that fails halfway. */
export async function readLinked(log: CountedLog, link: LogRecord, slices: TimeSlices): Promise<LinkedEvents[]> {
  const links = decodeLinks(link.payload);
  const linked: LinkedEvents[] = [];
  for await (const { record, events } of eventsAt(log, [...links.keys()], slices)) {
    const gained = events.map(({ id, tags }) =>
      links.get(id.counter)?.filter((tag) => !hasTagNamed(tags, tagNameOf(tag))),
    );
    for (const event of events) withAdded(event, links.get(event.id.counter));
    linked.push({ index: record.index, recordBytes: plainSizeOf(record), events, gained });
  }
  return linked;
}

export function* addingLinkKeys(link: LogRecord, linked: readonly LinkedEvents[], sink: EventSink): Work<void> {
  const pass = linkHeaderOf(link.payload).pass.toString(36);
  const encoded = new ByteSink();
  const rows = new ByteSink();
  let work = 0;
  for (const { index, recordBytes, events, gained } of linked) {
    encoded.clear();
    const { keys, offsets } = yield* grouping({ events, gained }, encoded, sink);
    const { bytes: copies } = encoded;
    const copiedBelow = Math.max(LOG_BYTES, LOG_SHARE * recordBytes);
    const idsMax = Math.max(FEW_IDS, recordBytes / BYTES_PER_ID);
    for (const [key, { positions, bytes }] of keys) {
      const posting = sink.open(linkKey(key, pass));
      const isCommonType = key.charCodeAt(0) === KEY_KINDS.type && positions.length > recordBytes / BYTES_PER_ID;
      if (bytes < copiedBelow && !isCommonType) {
        rows.clear();
        for (const at of positions) rows.append(copies, offsets[at] ?? 0, offsets[at + 1] ?? 0);
        writeRowsPosting(posting, { index, count: positions.length }, rows);
      } else {
        // Only listings use the actors of a posting, and they ignore link keys.
        const counters = positions.map((at) => events[at]?.id.counter ?? 0);
        const isById = key.charCodeAt(0) === KEY_KINDS.component && counters.length <= idsMax;
        writeIdsPosting(posting, { index, form: isById ? FORMS.ids : FORMS.log }, counters, () => 0);
      }
      if (++work % EVENTS_AT_ONCE === 0) yield;
    }
  }
}

/** Encodes each event once, between two consecutive offsets. */
function* grouping(
  { events, gained }: Pick<LinkedEvents, 'events' | 'gained'>,
  encoded: ByteSink,
  sink: EventSink,
): Work<{ keys: Map<string, KeyEvents>; offsets: number[] }> {
  const keys = new Map<string, KeyEvents>();
  const offsets = [0];
  const add = (key: string, position: number, bytes: number): void => {
    const known = keys.get(key);
    if (known === undefined) keys.set(key, { positions: [position], bytes });
    else {
      known.positions.push(position);
      known.bytes += bytes;
    }
  };
  for (const event of events) {
    const { namespace, type = '', tags = NO_TAGS } = event;
    const at = offsets.length - 1;
    const start = encoded.byteLength;
    writeRowNamespace(encoded, namespace);
    writeRow(encoded, event);
    const bytes = encoded.byteLength - start;
    const typeHash = typeHashOf(type);
    const suffix = sink.tagNames.suffixOf(gained[at]);
    sink.noteTagged(typeHash, namespace);
    add(keyOf(namespace), at, bytes);
    if (type !== '') add(typeKey(typeHash) + suffix, at, bytes);
    for (const key of componentKeysOf(namespace, suffix)) add(key, at, Number.POSITIVE_INFINITY);
    for (const tag of tags)
      add(tagKey(tag, typeHash), at, tags.length > COPIED_TAGS ? Number.POSITIVE_INFINITY : bytes);
    if (offsets.push(encoded.byteLength) % EVENTS_AT_ONCE === 0) yield;
  }
  return { keys, offsets };
}
