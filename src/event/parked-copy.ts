import { LIMITS } from '../base/index.ts';
import { type Event, type EventId, formatEventId, type NewEvent, parseEventId } from './event.ts';
import { canonicalTags } from './tags.ts';

/** An event that a consumer group failed to process. */
export interface ParkedEvent {
  /** The event as it was originally delivered. */
  readonly event: Event;
  /** The number of failed attempts. */
  readonly attempts: number;
  readonly reason: string;
  /** The id of the parked copy, and the time at which the event was parked in UTC milliseconds. */
  readonly copyId: EventId;
  readonly parkedMs: number;
  /** If the copy was moved, the ids of its predecessor and of the first copy. */
  readonly formerIds?: readonly [previous: EventId, first: EventId];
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
  /** `PREVIOUS-ID FIRST-ID PARKED-MS`. */
  moved: 'parked-moved',
  /** The copy's tags that the event does not get, one per line. */
  copyTags: 'parked-copy-tags',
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
  const { data, type, contentType, occurredAt } = copy;
  const copyTags = about('copyTags').split('\n');
  const tags = copy.tags?.filter((tag) => !copyTags.includes(tag));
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
      ...(tags !== undefined && tags.length > 0 && { tags }),
      ...(occurredAt !== undefined && { occurredAt }),
      ...(deliverAt > 0 && { deliverAt }),
    },
    attempts: Number(about('attempts')),
    reason: about('reason'),
    copyId: copy.id,
    parkedMs: copy.timestampMs,
    ...moveOf(copy),
  };
}

const MOVE = /^(\d{25}) (\d{25}) (\d{1,15})$/;

/** Returns undefined unless the event is a parked copy that replaces an earlier one. */
export function moveOf({
  namespace,
  metadata,
}: Pick<Event, 'namespace' | 'metadata'>): Required<Pick<ParkedEvent, 'formerIds' | 'parkedMs'>> | undefined {
  const text = metadata?.get(PARKED_KEYS.moved);
  if (text === undefined || !namespace.startsWith(`${PARKED_ROOT}/`)) return undefined;
  const [, previous, first, parkedMs] = MOVE.exec(text) ?? [];
  if (previous === undefined || first === undefined) return undefined;
  const formerIds = [parseEventId(previous, PARKED_KEYS.moved), parseEventId(first, PARKED_KEYS.moved)] as const;
  return { formerIds, parkedMs: Number(parkedMs) };
}

/** The counter of the first copy, which identifies a parked event across moves and orders the lists. */
export function parkedPosition({ copyId, formerIds }: ParkedEvent): number {
  return (formerIds?.[1] ?? copyId).counter;
}

/** The event that replaces a parked copy at the end of the log. */
export function movedCopy(copy: Event): NewEvent {
  const { id, timestampMs, ...event } = copy;
  const { formerIds: [, first] = [id, id], parkedMs = timestampMs } = moveOf(copy) ?? {};
  const text = `${formatEventId(id)} ${formatEventId(first)} ${Math.round(parkedMs)}`;
  return { ...event, metadata: new Map(event.metadata).set(PARKED_KEYS.moved, text) };
}

/** Stores added tags in a parked copy. Those that would change its event's ordering key stay with the copy. */
export function withAddedTags(copy: Event, added: readonly string[], changesKey: (tag: string) => boolean): Event {
  const { tags: own = [] } = copy;
  const fresh = [...new Set(added)].filter((tag) => !own.includes(tag)).slice(0, LIMITS.tags - own.length);
  const metadata = new Map(copy.metadata);
  const copyTags = [metadata.get(PARKED_KEYS.copyTags) ?? [], fresh.filter(changesKey)].flat();
  if (copyTags.length > 0) metadata.set(PARKED_KEYS.copyTags, copyTags.join('\n'));
  return { ...copy, metadata, tags: canonicalTags([...own, ...fresh]) };
}

/**
 * Parking a parked copy overwrites its `parked-` keys. This recovers the event behind such a copy from its namespace
 * and its parent. The event's own parent and timestamp are unknown, and its id is the copy's if that has no parent.
 */
export function eventBehind(copy: Event): Event | undefined {
  const start = copy.namespace.indexOf('/', PARKED_ROOT.length + 1);
  if (start === -1) return undefined;
  const rest = copy.namespace.slice(start);
  const origin = copy.metadata?.get(ORIGIN_KEY);
  const namespace = origin === rest.slice(1) ? origin : rest;
  return { ...copy, id: copy.parentId ?? copy.id, parentId: undefined, namespace };
}

/** The namespace of the job behind a parked copy, even if a consumer group of parked copies has parked that again. */
export function jobNamespaceOf(copy: Event): string {
  let event: Event = { ...copy, namespace: copy.metadata?.get(PARKED_KEYS.namespace) ?? copy.namespace };
  while (event.namespace.startsWith(`${PARKED_ROOT}/`)) {
    const behind = eventBehind(event);
    if (behind === undefined) break;
    event = behind;
  }
  return event.namespace;
}
