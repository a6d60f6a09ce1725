import { LIMITS } from '../../base/index.js';
import type { LastEvent } from '../../event/index.js';
import type { BodyReader } from './batch-body.js';

/** What is done with so many events of the longest names takes some milliseconds. */
const SLICE_EVENTS = 256;

/**
 * The last event of each namespace and type in a batch, a slice of the batch at a time: other work may go first between
 * two. Earlier events come in earlier slices, and in no order within one.
 */
export function* lastEventsOf(reader: BodyReader): Generator<LastEvent[], void, void> {
  const { count, namespaces, columns } = reader;
  const isUniform = namespaces.length === 1 && columns.types?.index === undefined;
  for (let from = isUniform ? count - 1 : 0; from < count; from += SLICE_EVENTS)
    yield lastEventsBetween(reader, from, Math.min(count, from + SLICE_EVENTS));
}

function lastEventsBetween(reader: BodyReader, from: number, end: number): LastEvent[] {
  const found: LastEvent[] = [];
  const met = new Set<number>();
  for (let position = end - 1; position >= from; position--) {
    const type = reader.columns.types?.index?.[position] ?? 0;
    const pair = type * LIMITS.eventsPerBatch + reader.namespaceIndexOf(position);
    if (met.has(pair)) continue;
    met.add(pair);
    found.push({ namespace: reader.namespaceOf(position), type: reader.typeOf(position) ?? '', position });
  }
  return found;
}
