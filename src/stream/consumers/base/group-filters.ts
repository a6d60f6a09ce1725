import { compileStoredFilter, type Filter, type FilterTerms } from '../../../codecs/index.ts';
import {
  ANY_NAMESPACE,
  canonicalTags,
  type Event,
  exactNamespace,
  moveOf,
  narrowed,
  type Ordering,
  subtreeOf,
  tagOfKey,
} from '../../../event/index.ts';
import type { ConsumerGroup } from '../../../state-machines/stream/index.ts';
import { type GroupFilter, type QueuedEvent, withDueCopies } from '../../lookup/due-copies.ts';
import type { ScannedLog } from '../../lookup/log-scan.ts';
import { viewed } from '../../lookup/selected.ts';
import { type Blocker, TagGate } from '../../lookup/tag-gate.ts';
import { type JobQueue, namespacesOfPriority, SHARED_TENANT } from './job-queues.ts';
import { hasTags, withOutcome } from './ledger-filter.ts';

/** The events that a consumer group selects, without the due copies of scheduled ones. */
export function ownFilter(terms: FilterTerms): GroupFilter {
  const filter = compileStoredFilter(terms);
  return hasTags(terms) ? { selection: filter.items, ...filter } : filter;
}

/** Finds the untagged events at which a consumer group must wait. Undefined unless it selects by tags. */
export function gateOf({ tags }: ScannedLog, { settings: { filter } }: ConsumerGroup): TagGate | undefined {
  return tags && hasTags(filter) ? new TagGate(tags, compileStoredFilter(filter), {}) : undefined;
}

/**
 * Finds the oldest untagged event for which a consumer group at a position waits. A scheduled one counts even before
 * that position, because its due copy may follow it.
 */
export function awaitedEvent(
  { group, slices }: ScannedLog,
  gate: TagGate,
  position: number,
  through: number,
): Promise<Blocker | undefined> {
  return gate.first(position, through, slices, group.state.machine.schedule === undefined ? position : 0);
}

/** Changes whenever added tags may have made the consumer group select more events. */
export function linkIndexFor({ index }: ScannedLog, { settings }: ConsumerGroup): number {
  return hasTags(settings.filter) ? index.links.appliedIndex : 0;
}

export function groupFilter(terms: FilterTerms): GroupFilter {
  return withDueCopies(ownFilter(terms));
}

/** The events that a consumer group delivers, unless its progress has settled them. */
export function openFilter({ settings, ledger, start }: ConsumerGroup): GroupFilter {
  return withOutcome(withoutRepeats(groupFilter(settings.filter), start), ledger, 'open');
}

/** The events of one namespace that a consumer group selects, as they were appended. */
export function storedFilterIn({ settings }: ConsumerGroup, namespace: string): GroupFilter {
  const filter = ownFilter(settings.filter);
  const only = exactNamespace(namespace);
  return {
    ...filter,
    namespaces: { ...only, matches: (name) => name === namespace && filter.namespaces.matches(name) },
  };
}

/** Narrows {@link openFilter} to a namespace that clients can append to. */
export function openFilterIn(state: ConsumerGroup, namespace: string): GroupFilter {
  return withOutcome(withDueCopies(storedFilterIn(state, namespace)), state.ledger, 'open');
}

/** A consumer group that reads parked copies skips a moved one, unless it started after the predecessor. */
function withoutRepeats(filter: GroupFilter, start = 0): GroupFilter {
  const view = (stored: Event): QueuedEvent | undefined =>
    (moveOf(stored)?.formerIds[0].counter ?? 0) > start ? undefined : viewed(stored, filter);
  return { ...filter, view };
}

/** The events that a consumer group passed before its filter matched them. */
export function missedFilter({ settings, ledger }: ConsumerGroup): GroupFilter {
  return withOutcome(groupFilter(settings.filter), ledger, 'missed');
}

/** Narrows a consumer group's filter to the events of one ordering key. */
export function keyFilter({ settings, ledger, start }: ConsumerGroup, ordering: Ordering, key: string): GroupFilter {
  const candidates = withDueCopies(narrowedToKey(ownFilter(settings.filter), key, ordering.hasRules));
  const view = (stored: Event): QueuedEvent | undefined => {
    const event = viewed(stored, candidates);
    return event !== undefined && ordering.keyOf(event) === key ? event : undefined;
  };
  return withOutcome(withoutRepeats({ ...candidates, view }, start), ledger, 'open');
}

/**
 * Narrows {@link openFilter} to the events that can be in a queue, for a search in the index. Returns undefined if
 * they have nothing in common.
 */
export function queueFilter({ settings, ledger, start }: ConsumerGroup, queue: JobQueue): GroupFilter | undefined {
  const all = ownFilter(settings.filter);
  let filter = all;
  const priority = settings.priorities?.[queue.priority];
  if (priority !== undefined) {
    const namespaces = namespacesOfPriority(priority);
    const { items } = compileStoredFilter(priority);
    if (namespaces !== undefined) filter = { ...filter, namespaces: narrowed(filter.namespaces, namespaces) };
    else if (items !== undefined && all.items === undefined)
      filter = { ...filter, items: items.map((item) => ({ ...item, namespaces: ANY_NAMESPACE })) };
  }
  if (queue.tenant !== SHARED_TENANT) filter = narrowedToKey(filter, queue.tenant, true);
  return filter === all ? undefined : withOutcome(withoutRepeats(withDueCopies(filter), start), ledger, 'open');
}

function narrowedToKey(filter: Filter, key: string, isSubtree: boolean): Filter {
  const tag = tagOfKey(key);
  if (tag === undefined)
    return { ...filter, namespaces: narrowed(filter.namespaces, isSubtree ? subtreeOf(key) : exactNamespace(key)) };
  const { items = [{ namespaces: ANY_NAMESPACE, types: [], tags: [] }] } = filter;
  return { ...filter, items: items.map((item) => ({ ...item, tags: canonicalTags([...item.tags, tag]) })) };
}
