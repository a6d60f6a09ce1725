import { type Event, type EventId, type NewEvent, parseEventId } from './event.ts';
import { withOccurrence } from './occurrence.ts';

/*
 * When a scheduled event is due, the leader appends a copy of it. Consumer groups skip the original and deliver the
 * copy in its place, so their progress remains a position in the log.
 */
export const DUE_ROOT = '/$due';
/** The prefix that is used instead of `DUE_ROOT` for a namespace that does not start with a slash. */
const RELATIVE = `${DUE_ROOT}:`;

/**
 * The metadata key under which a copy describes the original event. If the producer used the same key, the producer's
 * value is appended to the description.
 */
const ORIGIN = 'due-origin';
type Origin = readonly [
  id: string,
  timestampMs: number,
  deliverAt: number,
  parentId: string,
  shadowed?: string | null,
  cancelledIn?: readonly number[],
];

export function dueNamespace(namespace: string): string {
  return (namespace.startsWith('/') ? DUE_ROOT : RELATIVE) + namespace;
}

export function isDueNamespace(namespace: string): boolean {
  return namespace.startsWith(DUE_ROOT);
}

/** The namespace in which a consumer group sees a stored event. */
export function deliveredNamespace(stored: string): string {
  if (!isDueNamespace(stored)) return stored;
  return stored.slice(stored.startsWith(RELATIVE) ? RELATIVE.length : DUE_ROOT.length);
}

/** Builds the copy of a scheduled event that is due. A linked copy has the event as its parent, so its id finds it. */
export function dueCopy(event: Event, cancelledIn: readonly number[] = []): NewEvent {
  const { id, timestampMs, deliverAt = timestampMs, parentId, namespace, data, type, contentType, tags } = event;
  const shadowed = event.metadata?.get(ORIGIN);
  const origin = [shortId(id), timestampMs, deliverAt, parentId ? shortId(parentId) : ''] as const satisfies Origin;
  const extras = cancelledIn.length > 0 ? [shadowed ?? null, cancelledIn] : shadowed === undefined ? [] : [shadowed];
  const text = JSON.stringify([...origin, ...extras]);
  const metadata = new Map(event.metadata).set(ORIGIN, text);
  const copy = { parentId: id, namespace: dueNamespace(namespace), data, type, contentType, metadata, tags };
  return withOccurrence(copy, event.occurredAt);
}

/** The generations of the consumer groups that cancelled a job before it was due. They outlast its older markers. */
export function cancelledGenerationsOf({ metadata }: Event): readonly number[] {
  return (JSON.parse(metadata?.get(ORIGIN) ?? '') as Origin)[5] ?? [];
}

function shortId({ counter, actor }: EventId): string {
  return `${counter}.${actor}`;
}

/** The inverse of {@link dueCopy}. */
export function originalOf({ namespace, data, type, contentType, metadata: stored, tags, occurredAt }: Event): Event {
  const metadata = new Map(stored);
  const [id, timestampMs, deliverAt, parentId, shadowed] = JSON.parse(metadata.get(ORIGIN) ?? '') as Origin;
  if (shadowed === undefined || shadowed === null) metadata.delete(ORIGIN);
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
