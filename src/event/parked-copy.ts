import { type Event, type EventId, formatEventId, parseEventId } from './event.js';

/** An event that a consumer group failed to process. */
export interface ParkedEvent {
  /** The event as it was originally delivered. */
  readonly event: Event;
  /** The number of failed attempts. */
  readonly attempts: number;
  readonly reason: string;
  /** The id of the parked copy, and the time it was written in UTC milliseconds. */
  readonly copyId: EventId;
  readonly parkedMs: number;
}

/** The metadata keys that are added to a parked copy. */
const PARKED_KEYS = {
  id: 'parked-id',
  parentId: 'parked-parent-id',
  namespace: 'parked-namespace',
  timestamp: 'parked-timestamp',
  deliverAt: 'parked-deliver-at',
  attempts: 'parked-attempts',
  reason: 'parked-reason',
} as const;

const KEYS: ReadonlySet<string> = new Set(Object.values(PARKED_KEYS));

/**
 * Holds the original's namespace in a copy of a parked copy, if it has no leading slash. The copy's own namespace does
 * not show that. Unlike the other keys, this one passes unchanged to further copies.
 */
const ORIGIN_KEY = 'parked-origin';

export const PARKED_ROOT = '/$parked';

/** The metadata of an event's parked copy. */
export function parkedMetadata(event: Event, attempts: number, reason: string): Map<string, string> {
  const { id, parentId, namespace, timestampMs, metadata } = event;
  const about = new Map<string, string>([
    [PARKED_KEYS.id, formatEventId(id)],
    [PARKED_KEYS.namespace, namespace],
    [PARKED_KEYS.timestamp, new Date(timestampMs).toISOString()],
    [PARKED_KEYS.attempts, String(attempts)],
    [PARKED_KEYS.reason, reason],
  ]);
  if (parentId !== undefined) about.set(PARKED_KEYS.parentId, formatEventId(parentId));
  if (event.deliverAt !== undefined) about.set(PARKED_KEYS.deliverAt, new Date(event.deliverAt).toISOString());
  const origin = namespace.startsWith(`${PARKED_ROOT}/`) ? metadata?.get(PARKED_KEYS.namespace) : undefined;
  if (origin?.startsWith('/') === false) about.set(ORIGIN_KEY, origin);
  // Drop user metadata that would collide with the reserved keys.
  return new Map([...[...(metadata ?? [])].filter(([key]) => !KEYS.has(key)), ...about]);
}

/** Restores an event from its parked copy. */
export function parkedEventOf(copy: Event): ParkedEvent {
  const about = (name: keyof typeof PARKED_KEYS): string => copy.metadata?.get(PARKED_KEYS[name]) ?? '';
  const metadata = new Map([...(copy.metadata ?? [])].filter(([key]) => !KEYS.has(key)));
  const { data, type, contentType, tags, occurredAt } = copy;
  const deliverAt = Date.parse(about('deliverAt'));
  return {
    event: {
      id: parseEventId(about('id'), PARKED_KEYS.id),
      parentId: about('parentId') === '' ? undefined : parseEventId(about('parentId'), PARKED_KEYS.parentId),
      namespace: about('namespace'),
      timestampMs: Date.parse(about('timestamp')),
      data,
      type,
      contentType,
      metadata: metadata.size === 0 ? undefined : metadata,
      ...(tags && { tags }),
      ...(occurredAt !== undefined && { occurredAt }),
      ...(deliverAt > 0 && { deliverAt }),
    },
    attempts: Number(about('attempts')),
    reason: about('reason'),
    copyId: copy.id,
    parkedMs: copy.timestampMs,
  };
}

/**
 * Parking a parked copy overwrites its `parked-` keys. This recovers the event behind such a copy from its namespace
 * and its parent. The event's own parent and timestamp are unknown, and its id is the copy's if that has no parent.
 */
export function eventBehind(copy: Event): Event | undefined {
  const start = copy.namespace.indexOf('/', PARKED_ROOT.length + 1);
  if (start === -1) return undefined;
  const [rest, origin] = [copy.namespace.slice(start), copy.metadata?.get(ORIGIN_KEY)];
  const namespace = origin === rest.slice(1) ? origin : rest;
  return { ...copy, id: copy.parentId ?? copy.id, parentId: undefined, namespace };
}
