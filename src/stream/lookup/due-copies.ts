import {
  ANY_NAMESPACE,
  DUE_ROOT,
  deliveredNamespace,
  dueNamespace,
  type Event,
  globListsOf,
  isDueNamespace,
  type NamespaceFilter,
  originalOf,
} from '../../event/index.js';
import type { Filter } from '../../wire/index.js';

/**
 * An event at its position in a consumer group's order. For a scheduled event that is due, the id is that of its copy,
 * and the timestamp is its delivery time.
 */
export interface QueuedEvent extends Event {
  readonly original?: Pick<Event, 'id' | 'timestampMs'>;
}

export interface GroupFilter extends Filter {
  /** Converts a selected event, or returns undefined to skip it. */
  readonly view?: (stored: Event) => QueuedEvent | undefined;
}

export function queued(stored: Event): QueuedEvent | undefined {
  if (stored.deliverAt !== undefined && stored.deliverAt > stored.timestampMs) return undefined;
  if (stored.metadata === undefined || !isDueNamespace(stored.namespace)) return stored;
  const original = originalOf(stored);
  return { original, ...original, id: stored.id, timestampMs: original.deliverAt ?? stored.timestampMs };
}

/** Makes a filter select the copies of due events instead of the scheduled originals. */
export function withDueCopies({ namespaces, items, condition }: Filter): GroupFilter {
  return {
    view: queued,
    namespaces: withDueNamespaces(namespaces),
    items: items?.map((item) =>
      item.namespaces === ANY_NAMESPACE ? item : { ...item, namespaces: withDueNamespaces(item.namespaces) },
    ),
    condition: condition && ((event) => condition(isDueNamespace(event.namespace) ? originalOf(event) : event)),
  };
}

function withDueNamespaces(filter: NamespaceFilter): NamespaceFilter {
  const { names, prefixes } = filter;
  const coversCopies = prefixes.some((prefix) => DUE_ROOT.startsWith(prefix));
  return {
    names: names && [...names, ...names.map(dueNamespace)],
    prefixes: coversCopies ? prefixes : [...prefixes, ...prefixes.map(dueNamespace)],
    globLists: () => globListsOf(filter).map((globs) => [...globs, ...globs.map(dueGlob)]),
    matches: (namespace) => filter.matches(deliveredNamespace(namespace)),
  };
}

/** Matches at least the due copies of a glob's namespaces. */
function dueGlob(glob: string): string {
  // These may match names both with and without a leading slash.
  if (/^[/*]*$/.test(glob)) return '**';
  if (glob.startsWith('*')) return `/${glob}`;
  return dueNamespace(glob);
}

/** Matches the due copies of the events in some namespaces. */
export function dueCopiesOf(filter: NamespaceFilter): NamespaceFilter {
  return {
    prefixes: filter.prefixes.includes('') ? [DUE_ROOT] : filter.prefixes.map(dueNamespace),
    globLists: () => globListsOf(filter).map((globs) => globs.map(dueGlob)),
    matches: (namespace) => isDueNamespace(namespace) && filter.matches(deliveredNamespace(namespace)),
  };
}
