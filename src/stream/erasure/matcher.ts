import { actorId, counter, finish } from '../../base/index.ts';
import type { ErasureSelector, Filter } from '../../codecs/index.ts';
import {
  asUnstored,
  ERASED_NAMESPACE,
  type Event,
  type EventId,
  eventBehind,
  isDueNamespace,
  moveOf,
  type NewEvent,
  originalOf,
  PARKED_ROOT,
  parkedEventOf,
} from '../../event/index.ts';
import { DEAD_LETTERS } from '../append/event-checks.ts';
import { SelectedTags } from './selected-tags.ts';

/** Decides whether an erasure covers an event, either directly or as the copy of a selected event. */
export class ErasureMatcher {
  /** Must receive the log's link records before any event is tested. */
  readonly addedTags: SelectedTags;
  private readonly filter: Filter;
  private readonly ids: ReadonlySet<string> | undefined;
  private readonly end: number;
  private readonly testsOrigin: boolean;
  /** The counters of the parked copies that have matched. */
  private readonly parked = new Set<number>();

  /** Events after the counter `end` are not selected, but they can be copies of selected events. */
  constructor({ ids, filter, testsOrigin = false }: ErasureSelector, end: number) {
    this.filter = filter;
    this.addedTags = new SelectedTags(filter);
    this.ids = ids && new Set(ids.map(keyOf));
    this.end = end;
    this.testsOrigin = testsOrigin;
  }

  selects(event: Event): boolean {
    const { namespaces, condition } = this.filter;
    const { id, namespace } = event;
    if (id.counter > this.end || this.ids?.has(keyOf(id)) === false || namespace === ERASED_NAMESPACE) return false;
    return (
      namespaces.matches(namespace) && (condition === undefined || finish(condition(this.addedTags.applyTo(event))))
    );
  }

  /**
   * A consumer group can park a dead letter or another group's parked copy, so copies can be nested. Pass parked copies
   * in log order.
   */
  isCopyOfSelected(event: Event): boolean {
    const isCopy = this.leadsToSelected(event);
    if (isCopy && isBelow(PARKED_ROOT, event.namespace)) this.parked.add(event.id.counter);
    return isCopy;
  }

  private leadsToSelected(event: Event): boolean {
    if (this.ids !== undefined && moveOf(event)?.formerIds.some((id) => this.selects({ ...event, id }))) return true;
    const original = copiedEvent(event) ?? this.recovered(event);
    if (original === undefined) return false;
    return this.parked.has(original.id.counter) || this.selects(original) || this.leadsToSelected(original);
  }

  /** Needed if the copy in between has expired. A guess at the original's timestamp or parent could erase too much. */
  private recovered(event: Event): Event | undefined {
    return !this.testsOrigin && isBelow(PARKED_ROOT, event.namespace) ? eventBehind(event) : undefined;
  }
}

/**
 * Tests whether a selector covers every event that a recurring schedule appends. A selector with ids or times picks
 * single occurrences, so it leaves the schedule alone.
 */
export function selectsOccurrences({ ids, filter, testsTime }: ErasureSelector): (event: NewEvent) => boolean {
  if (ids !== undefined || testsTime) return () => false;
  const { namespaces, condition } = filter;
  const id = { counter: counter(1), actor: actorId(1) };
  return (event) =>
    namespaces.matches(event.namespace) && (condition === undefined || finish(condition({ id, ...asUnstored(event) })));
}

function keyOf({ counter, actor }: EventId): string {
  return `${counter}.${actor}`;
}

export function isBelow(root: string, namespace: string): boolean {
  return namespace === root || namespace.startsWith(`${root}/`);
}

/** Returns the event that a copy stands for, or undefined if this is not a copy. */
export function copiedEvent(event: Event): Event | undefined {
  const { namespace, metadata, tags } = event;
  if (metadata === undefined) return undefined;
  if (isDueNamespace(namespace)) return metadata.has('due-origin') ? originalOf(event) : undefined;
  // A parked copy also has the tags that were added to its event.
  if (isBelow(PARKED_ROOT, namespace))
    return metadata.has('parked-id') ? { ...parkedEventOf(event).event, ...(tags && { tags }) } : undefined;
  const sentTo = isBelow(DEAD_LETTERS, namespace) ? metadata.get('dead-namespace') : undefined;
  return sentTo === undefined ? undefined : { ...event, namespace: sentTo };
}
