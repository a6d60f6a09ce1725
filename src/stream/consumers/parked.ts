import {
  type Event,
  type EventId,
  formatEventId,
  NAME_END,
  type NamespaceFilter,
  parseEventId,
} from '../../event/index.js';
import { type PackedBody, packBody } from '../../wire/index.js';
import { namespaceBelow, shortReason } from '../system-copy.js';
import type { OpenEvent } from './open-event.js';

/** An event that the members of a group could not deal with. */
export interface ParkedEvent {
  /** As the group got it. */
  readonly event: Event;
  /** That were made in vain. */
  readonly attempts: number;
  readonly reason: string;
  /** The event that is its copy, and when that was written, UTC milliseconds. */
  readonly copyId: EventId;
  readonly parkedMs: number;
}

/** What is added to the metadata of a copy. */
const ABOUT = {
  id: 'parked-id',
  parentId: 'parked-parent-id',
  namespace: 'parked-namespace',
  timestamp: 'parked-timestamp',
  deliverAt: 'parked-deliver-at',
  attempts: 'parked-attempts',
  reason: 'parked-reason',
} as const;

const KEYS: ReadonlySet<string> = new Set(Object.values(ABOUT));

/** Below it are the parked events of a group, each under the namespace that it had. */
function parkedNamespace(group: string): string {
  return `/$parked/${group}`;
}

/** No glob selects them all: components of their namespaces may begin with a dot. */
export function parkedNamespaces(group: string): NamespaceFilter {
  const parent = parkedNamespace(group);
  return {
    prefixes: [parent + NAME_END, `${parent}/`],
    matches: (name) => name === parent || name.startsWith(`${parent}/`),
  };
}

/**
 * A copy of an event that the members of a group could not deal with, and why. It says all that the event did: the
 * group may get that again when retention has taken it.
 */
export function parkedCopy(group: string, { event, history }: OpenEvent, reason: string): PackedBody {
  const { id, parentId, namespace, timestampMs, data, type, contentType, metadata } = event;
  const about = new Map<string, string>([
    [ABOUT.id, formatEventId(id)],
    [ABOUT.namespace, namespace],
    [ABOUT.timestamp, new Date(timestampMs).toISOString()],
    [ABOUT.attempts, String(history?.failures ?? 0)],
    [ABOUT.reason, shortReason(reason)],
  ]);
  if (parentId !== undefined) about.set(ABOUT.parentId, formatEventId(parentId));
  if (event.deliverAt !== undefined) about.set(ABOUT.deliverAt, new Date(event.deliverAt).toISOString());
  return packBody([
    {
      namespace: namespaceBelow(parkedNamespace(group), namespace),
      parentId: id,
      data,
      type,
      contentType,
      // A producer's own keys of these names would be taken for ours.
      metadata: new Map([...[...(metadata ?? [])].filter(([key]) => !KEYS.has(key)), ...about]),
    },
  ]);
}

/** The inverse of {@link parkedCopy}. */
export function parkedEventOf(copy: Event): ParkedEvent {
  const about = (name: keyof typeof ABOUT): string => copy.metadata?.get(ABOUT[name]) ?? '';
  const metadata = new Map([...(copy.metadata ?? [])].filter(([key]) => !KEYS.has(key)));
  const { data, type, contentType } = copy;
  const deliverAt = Date.parse(about('deliverAt'));
  return {
    event: {
      id: parseEventId(about('id'), ABOUT.id),
      parentId: about('parentId') === '' ? undefined : parseEventId(about('parentId'), ABOUT.parentId),
      namespace: about('namespace'),
      timestampMs: Date.parse(about('timestamp')),
      data,
      type,
      contentType,
      metadata: metadata.size === 0 ? undefined : metadata,
      ...(deliverAt > 0 && { deliverAt }),
    },
    attempts: Number(about('attempts')),
    reason: about('reason'),
    copyId: copy.id,
    parkedMs: copy.timestampMs,
  };
}
