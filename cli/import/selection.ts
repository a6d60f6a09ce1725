import { actorId, counter, finish, LIMITS } from '../../src/base/index.ts';
import type { Filter } from '../../src/codecs/index.ts';
import { checkNewEvent, givenOccurrenceOf, isSystemNamespace } from '../../src/event/index.ts';
import type { Entry } from './input.ts';
import type { Omissions } from './omissions.ts';

export interface Selection {
  readonly filter: Filter;
  readonly systemPrefix: string | undefined;
}

const LARGEST = { eventDataBytes: LIMITS.eventDataBytesMax };

/** Validates a row's event. Returns undefined if it is not to be imported. */
export function selected(read: Entry, { filter, systemPrefix }: Selection, omissions: Omissions): Entry | undefined {
  let entry = read;
  const { namespace } = read.event;
  if (read.id !== undefined && isSystemNamespace(namespace)) {
    if (systemPrefix === undefined) return void omissions.count('systemEvents');
    entry = { ...read, event: { ...read.event, namespace: systemPrefix.replace(/\/$/, '') + namespace } };
  }
  checkNewEvent(entry.event, LARGEST, `line ${entry.line}`);
  if (!matches(filter, entry)) return undefined;
  if (entry.timestamp && givenOccurrenceOf(entry.event) === undefined) omissions.count('timestamps');
  return entry;
}

function matches({ namespaces, condition }: Filter, { event, timestamp }: Entry): boolean {
  if (!namespaces.matches(event.namespace)) return false;
  if (condition === undefined) return true;
  // A placeholder, because filter conditions never use the id.
  const id = { counter: counter(1), actor: actorId(1) };
  const { namespace, parentId, type, contentType, metadata, tags, data, occurredAt } = event;
  const timestampMs = timestamp === undefined ? Number(occurredAt) : Date.parse(String(timestamp));
  return finish(
    condition({ id, timestampMs, occurredAt, namespace, parentId, type, contentType, metadata, tags, data }),
  );
}
