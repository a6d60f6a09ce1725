import { dueNamespace, type Event, NAME_END, originalOf } from '../../event/index.js';
import { type ScannedLog, scanLog } from '../lookup/log-scan.js';

/**
 * Whether a scheduled event that is no longer pending was released, as opposed to cancelled. Events are released in the
 * order of their delivery times, except that the one release that was being prepared can miss a new event. The search
 * therefore ends at the second release of events with a later delivery time.
 */
export async function hasDueCopy(log: ScannedLog, { id, namespace, deliverAt = 0 }: Event): Promise<boolean> {
  const name = dueNamespace(namespace);
  const namespaces = { prefixes: [name + NAME_END], names: [name], matches: (each: string) => each === name };
  let laterReleaseMs: number | undefined;
  for await (const { events } of scanLog(log, { namespaces }, [id.counter, log.group.state.machine.nextCounter - 1]))
    for (const copy of events) {
      const original = originalOf(copy);
      if (original.id.counter === id.counter) return true;
      if ((original.deliverAt ?? 0) <= deliverAt) continue;
      laterReleaseMs ??= copy.timestampMs;
      if (copy.timestampMs !== laterReleaseMs) return false;
    }
  return false;
}
