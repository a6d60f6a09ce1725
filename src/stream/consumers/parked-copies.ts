import type { Event } from '../../event/index.js';
import type { CounterRange } from '../../machine/stream/index.js';
import { type ScannedLog, scanLog } from './log-scan.js';
import { parkedNamespaces } from './parked.js';

/** Yields the copies of a consumer group's parked events in a range of counters, one read at a time. */
export async function* parkedCopies(
  log: ScannedLog,
  name: string,
  range: CounterRange,
): AsyncGenerator<readonly Event[], void, undefined> {
  for await (const { events } of scanLog(log, { namespaces: parkedNamespaces(name) }, range)) yield events;
}
