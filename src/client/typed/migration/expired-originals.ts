import { proto } from '../../../codecs/index.ts';
import {
  dueNamespace,
  eventBehind,
  isDueNamespace,
  originalOf,
  PARKED_ROOT,
  type Event as PlainEvent,
  parkedEventOf,
  parseEventId,
} from '../../../event/index.ts';
import { callWithRetry } from '../../connection/call-with-retry.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import type { EventKind } from '../event-kind.ts';
import { eventsAfter } from './stored-events.ts';

interface ExpiredOriginal {
  readonly kind: EventKind;
  readonly original: PlainEvent;
  /** False if the timestamp and the parent are unknown, because only a copy of a parked copy is left. */
  readonly isExact: boolean;
}

/** Yields the events that retention has removed, once for each retained parked or due copy. They lack added tags. */
export async function* expiredOriginals(
  context: ClientContext,
  kinds: readonly EventKind[],
  signal: AbortSignal | undefined,
): AsyncGenerator<ExpiredOriginal, void, undefined> {
  const request = { stream: context.stream };
  const { stream } = await callWithRetry(context, proto.StreamServiceDefinition, 'getStream', request, { signal });
  const firstCounter = stream?.firstId ? parseEventId(stream.firstId, 'first_id').counter : 1;
  if (firstCounter === 1) return;
  for (const place of [
    { subtree: PARKED_ROOT },
    ...kinds.map(({ template }) => ({ glob: dueNamespace(template.glob) })),
  ])
    for await (const copies of eventsAfter(context, '', { consistency: 'confirmed', signal, ...place }))
      for (const { source, position, id, timestampMs } of copies) {
        const found = unwrapped(source.eventAt(position, parseEventId(id, 'id'), timestampMs), true);
        if (found.original.id.counter >= firstCounter) continue;
        const kind = kinds.find((each) => each.match(found.original.namespace) !== undefined);
        if (kind !== undefined) yield { kind, ...found };
      }
}

function unwrapped(event: PlainEvent, isExact: boolean): Omit<ExpiredOriginal, 'kind'> {
  const { namespace, metadata } = event;
  if (isDueNamespace(namespace) && metadata?.has('due-origin')) return unwrapped(originalOf(event), isExact);
  const isParked = namespace.startsWith(`${PARKED_ROOT}/`);
  if (isParked && metadata?.has('parked-id')) return unwrapped(parkedEventOf(event).event, isExact);
  const behind = isParked ? eventBehind(event) : undefined;
  return behind === undefined ? { original: event, isExact } : unwrapped(behind, false);
}
