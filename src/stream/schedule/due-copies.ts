import {
  ANY_NAMESPACE,
  type Event,
  type EventId,
  globListsOf,
  type NamespaceFilter,
  type NewEvent,
  parseEventId,
  withOccurrence,
} from '../../event/index.js';
import type { Filter } from '../../wire/index.js';

/*
 * When a scheduled event is due, the leader appends a copy of it. Consumer groups skip the original and deliver the
 * copy in its place, so their progress remains a position in the log.
 */
const ROOT = '/$due';
/** The prefix that is used instead of `ROOT` for a namespace that does not start with a slash. */
const RELATIVE = `${ROOT}:`;

/**
 * The metadata key under which a copy describes the original event. If the producer used the same key, the producer's
 * value is appended to the description.
 */
const ORIGIN = 'due-origin';
type Origin = readonly [id: string, timestampMs: number, deliverAt: number, parentId: string, shadowed?: string];

export function dueNamespace(namespace: string): string {
  return (namespace.startsWith('/') ? ROOT : RELATIVE) + namespace;
}

export function isDueNamespace(namespace: string): boolean {
  return namespace.startsWith(ROOT);
}

/** The namespace in which a consumer group sees a stored event. */
function deliveredNamespace(stored: string): string {
  if (!isDueNamespace(stored)) return stored;
  return stored.slice(stored.startsWith(RELATIVE) ? RELATIVE.length : ROOT.length);
}

/** Builds the copy of a scheduled event that is due. The copy has no parent, so traces show the event only once. */
export function dueCopy(event: Event): NewEvent {
  const { id, timestampMs, deliverAt = timestampMs, parentId, namespace, data, type, contentType, tags } = event;
  const shadowed = event.metadata?.get(ORIGIN);
  const origin = [shortId(id), timestampMs, deliverAt, parentId ? shortId(parentId) : ''] as const satisfies Origin;
  const text = JSON.stringify(shadowed === undefined ? origin : [...origin, shadowed]);
  const metadata = new Map(event.metadata).set(ORIGIN, text);
  const copy = { namespace: dueNamespace(namespace), data, type, contentType, metadata, tags };
  return withOccurrence(copy, event.occurredAt);
}

function shortId({ counter, actor }: EventId): string {
  return `${counter}.${actor}`;
}

/** The inverse of {@link dueCopy}. */
export function originalOf({ namespace, data, type, contentType, metadata: stored, tags, occurredAt }: Event): Event {
  const metadata = new Map(stored);
  const [id, timestampMs, deliverAt, parentId, shadowed] = JSON.parse(metadata.get(ORIGIN) ?? '') as Origin;
  if (shadowed === undefined) metadata.delete(ORIGIN);
  else metadata.set(ORIGIN, shadowed);
  return {
    id: parseEventId(id, ORIGIN),
    parentId: parentId === '' ? undefined : parseEventId(parentId, ORIGIN),
    namespace: deliveredNamespace(namespace),
    timestampMs,
    data,
    type,
    contentType,
    metadata: metadata.size === 0 ? undefined : metadata,
    ...(tags && { tags }),
    ...(occurredAt !== undefined && { occurredAt }),
    deliverAt,
  };
}

/**
 * An event at its position in a consumer group's order. For a scheduled event that is due, the id is that of its copy,
 * and the timestamp is its delivery time.
 */
export interface QueuedEvent extends Event {
  readonly original?: Pick<Event, 'id' | 'timestampMs'>;
}

export interface GroupFilter extends Filter {
  /** Converts a selected event, or returns undefined to skip it. */
  readonly view?: (stored: Event) => QueuedEvent | undefined;
}

export function queued(stored: Event): QueuedEvent | undefined {
  if (stored.deliverAt !== undefined && stored.deliverAt > stored.timestampMs) return undefined;
  if (stored.metadata === undefined || !isDueNamespace(stored.namespace)) return stored;
  const original = originalOf(stored);
  return { original, ...original, id: stored.id, timestampMs: original.deliverAt ?? stored.timestampMs };
}

/** Makes a filter select the copies of due events instead of the scheduled originals. */
export function withDueCopies({ namespaces, items, condition }: Filter): GroupFilter {
  return {
    view: queued,
    namespaces: withDueNamespaces(namespaces),
    items: items?.map((item) =>
      item.namespaces === ANY_NAMESPACE ? item : { ...item, namespaces: withDueNamespaces(item.namespaces) },
    ),
    condition: condition && ((event) => condition(isDueNamespace(event.namespace) ? originalOf(event) : event)),
  };
}

function withDueNamespaces(filter: NamespaceFilter): NamespaceFilter {
  const { names, prefixes } = filter;
  const coversCopies = prefixes.some((prefix) => ROOT.startsWith(prefix));
  return {
    names: names && [...names, ...names.map(dueNamespace)],
    prefixes: coversCopies ? prefixes : [...prefixes, ...prefixes.map(dueNamespace)],
    globLists: () => globListsOf(filter).map((globs) => [...globs, ...globs.map(dueGlob)]),
    matches: (namespace) => filter.matches(deliveredNamespace(namespace)),
  };
}

/** Matches at least the due copies of a glob's namespaces. */
function dueGlob(glob: string): string {
  // These may match names both with and without a leading slash.
  if (/^[/*]*$/.test(glob)) return '**';
  if (glob.startsWith('*')) return `/${glob}`;
  return dueNamespace(glob);
}

/** Matches the due copies of the events in some namespaces. */
export function dueCopiesOf(filter: NamespaceFilter): NamespaceFilter {
  return {
    prefixes: filter.prefixes.includes('') ? [ROOT] : filter.prefixes.map(dueNamespace),
    globLists: () => globListsOf(filter).map((globs) => globs.map(dueGlob)),
    matches: (namespace) => isDueNamespace(namespace) && filter.matches(deliveredNamespace(namespace)),
  };
}
