import { type PackedBody, packBody } from '../../../codecs/index.ts';
import { type Event, type NamespaceFilter, PARKED_ROOT, parkedMetadata, subtreeOf } from '../../../event/index.ts';
import type { CounterRange } from '../../../state-machines/stream/index.ts';
import { namespaceBelow, shortReason } from '../../base/system-copy.ts';
import { type ScannedLog, scanLog } from '../../lookup/log-scan.ts';
import type { OpenEvent } from './open-event.ts';

/** The parent namespace of a consumer group's parked copies. Each copy's original namespace is appended to it. */
function parkedNamespace(group: string): string {
  return `${PARKED_ROOT}/${group}`;
}

/** The namespace of the parked copies of a namespace's events. Long names share one. */
export function parkedNamespaceOf(group: string, namespace: string): string {
  return namespaceBelow(parkedNamespace(group), namespace);
}

/** Matches all parked copies of a consumer group. A glob would miss namespace components that start with a dot. */
export function parkedNamespaces(group: string): NamespaceFilter {
  return subtreeOf(parkedNamespace(group));
}

/**
 * Builds the parked copy of an event, with the reason for parking. The copy contains all fields of the event, so it can
 * be replayed after retention has removed the original.
 */
export function parkedCopy(group: string, { event, history }: OpenEvent, reason: string): PackedBody {
  const { id, namespace, data, type, contentType, tags } = event;
  return packBody([
    {
      namespace: parkedNamespaceOf(group, namespace),
      parentId: id,
      data,
      type,
      contentType,
      tags,
      occurredAt: event.occurredAt,
      metadata: parkedMetadata(event, history?.failures ?? 0, shortReason(reason)),
    },
  ]);
}

/** Yields the copies of a consumer group's parked events in a range of counters, one read at a time. */
export async function* parkedCopies(
  log: ScannedLog,
  name: string,
  range: CounterRange,
): AsyncGenerator<readonly Event[], void, undefined> {
  for await (const { events } of scanLog(log, { namespaces: parkedNamespaces(name) }, range)) yield events;
}
