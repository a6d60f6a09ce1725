import {
  ANY_NAMESPACE,
  dueNamespace,
  type Event,
  type EventId,
  NAME_END,
  type NamespaceFilter,
  originalOf,
} from '../../event/index.ts';
import { dueCopiesOf } from '../lookup/due-copies.ts';
import { type ScannedLog, scanLog } from '../lookup/log-scan.ts';

/**
 * Searches the due copies from before cluster version 8, which have no parent, for that of one event. `original` is
 * undefined if retention has removed the event.
 *
 * Events are released in the order of their delivery times, except that the one release that was being prepared can
 * miss a new event. The search therefore ends at the second release of events with a later delivery time.
 */
export async function findUnlinkedCopy(log: ScannedLog, id: EventId, original?: Event): Promise<Event | undefined> {
  const { schedule, nextCounter } = log.group.state.machine;
  if (schedule === undefined) return undefined;
  const { linkedFrom = nextCounter } = schedule;
  const { deliverAt = Number.POSITIVE_INFINITY } = original ?? {};
  let laterReleaseMs: number | undefined;
  for await (const { events } of scanLog(log, { namespaces: copiesOf(original) }, [id.counter, linkedFrom - 1]))
    for (const copy of events) {
      const copied = originalOf(copy);
      if (copied.id.counter === id.counter) return copy;
      if ((copied.deliverAt ?? 0) <= deliverAt) continue;
      laterReleaseMs ??= copy.timestampMs;
      if (copy.timestampMs !== laterReleaseMs) return undefined;
    }
  return undefined;
}

function copiesOf(original: Event | undefined): NamespaceFilter {
  if (original === undefined) return dueCopiesOf(ANY_NAMESPACE);
  const name = dueNamespace(original.namespace);
  return { prefixes: [name + NAME_END], names: [name], matches: (each) => each === name };
}
