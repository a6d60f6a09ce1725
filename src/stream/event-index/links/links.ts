import { ByteSink } from '../../../base/index.ts';
import { canonicalTags, type Event, type MarkedFields, withTags } from '../../../event/index.ts';
import {
  type LinkDirectory,
  type PassedBy,
  type Passer,
  passFor,
  visitLinks,
  writeLinkHeader,
} from '../../../state-machines/stream/index.ts';

/** All tags that have been added to each event, by its counter. A later link for an event replaces the earlier one. */
export type Links = Map<number, readonly string[]>;

/** Tags contain no control characters. */
const SEPARATOR = '\n';
/** Distinguishes a mark from the tags of its link. */
const MARK_PREFIX = '\t';

export function linkEntryOf(mark: string): string {
  return MARK_PREFIX + mark;
}

function isTag(entry: string): boolean {
  return !entry.startsWith(MARK_PREFIX);
}

/** Encodes the payload of the next link record. The links must ascend. */
export function encodeLinks(
  links: Links,
  directory: LinkDirectory | undefined,
  passedBy: PassedBy = 'anybody',
  passers: readonly Passer[] = [],
): Uint8Array {
  const counters = [...links.keys()];
  const firstCounter = counters[0] ?? 0;
  const lastCounter = counters.at(-1) ?? 0;
  const sink = new ByteSink();
  const pass = passFor(directory, firstCounter);
  const previous = directory?.index ?? 0;
  writeLinkHeader(sink, { previous, pass, firstCounter, lastCounter, events: links.size, passedBy, passers });
  let last = 0;
  for (const [counter, tags] of links) {
    const text = tags.join(SEPARATOR);
    sink.varint(counter - last);
    if (!sink.shortAscii(text)) sink.prefixed(Buffer.from(text));
    last = counter;
  }
  return sink.bytes;
}

/** Adds the wanted links of a payload to `links`, unless it already has their events. */
export function decodeLinks(
  payload: Uint8Array,
  isWanted?: (counter: number) => boolean,
  links: Links = new Map(),
  withMarks = false,
): Links {
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
  visitLinks(payload, (counter, start, end) => {
    if (isWanted?.(counter) === false || links.has(counter)) return;
    const entries = bytes.toString('utf8', start, end).split(SEPARATOR);
    links.set(counter, withMarks ? entries : entries.filter(isTag));
  });
  return links;
}

/** Modifies the event, which must be newly decoded. */
export function withAdded<Fields extends Partial<Pick<Event, 'tags'>>>(
  event: Fields,
  added: readonly string[] | undefined,
): Fields {
  if (added === undefined) return event;
  return withTags(event, event.tags === undefined ? added : canonicalTags([...event.tags, ...added]));
}

/** Applies a link that was decoded with its marks. */
export function withLinkEntries<Fields extends MarkedFields>(event: Fields, entries: readonly string[] = []): Fields {
  if (entries.length === 0) return event;
  const marks = entries.filter((entry) => !isTag(entry)).map((entry) => entry.slice(MARK_PREFIX.length));
  const tags = [...(event.tags ?? []), ...entries.filter(isTag)];
  return { ...event, tags: canonicalTags(tags), marks: canonicalTags([...(event.marks ?? []), ...marks]) };
}
