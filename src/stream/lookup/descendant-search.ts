import { firstWhere } from '../../base/index.ts';
import type { EventId, NamespaceFilter } from '../../event/index.ts';
import type { CausedEvent } from '../base/ports.ts';

/** An event that another event caused, directly or indirectly. */
export interface Descendant extends CausedEvent {
  /** 1 for a direct child. */
  readonly depth: number;
}

/** The page size, in events and in total string length. Up to twice as much is kept in memory. */
const PAGE_EVENTS = 1024;
const PAGE_TEXT_LENGTH = 256 * 1024;

/**
 * The state of a search for an event's descendants. For events of earlier pages, only the ids are kept. A child always
 * comes after its parent in the log, so once all descendants up to a counter are known, events that are found later
 * cannot change that part of the result.
 */
export class DescendantSearch {
  /**
   * The search looks for children with counters from `begin` up to, but not including, `end`. Adding a child may lower
   * `end`.
   */
  begin: number;
  end = Number.POSITIVE_INFINITY;
  /** The number of events that were added so far. */
  additions = 0;
  private readonly maxDepth: number;
  private readonly within: Pick<NamespaceFilter, 'matches'> | undefined;
  private readonly known = new Map<
    number,
    { readonly actor: number; readonly depth: number; readonly order: number }
  >();
  /** The counters of the events whose children are searched for, in ascending order. */
  private parents: number[];
  private found: Descendant[] = [];
  private textLength = 0;

  /** A `maxDepth` of 1 finds only direct children. */
  constructor(root: EventId, maxDepth: number, within?: Pick<NamespaceFilter, 'matches'>) {
    this.within = within;
    this.begin = root.counter + 1;
    this.maxDepth = maxDepth;
    this.known.set(root.counter, { actor: root.actor, depth: 0, order: 0 });
    this.parents = [root.counter];
  }

  nextParent(from: number): number {
    return this.parents[firstWhere(this.parents, (counter) => counter >= from)] ?? Number.POSITIVE_INFINITY;
  }

  /** Whether an event was already known after the given number of additions. */
  wasKnown(counter: number, additions: number): boolean {
    return (this.known.get(counter)?.order ?? Number.POSITIVE_INFINITY) <= additions;
  }

  /** Discards the events added since the last {@link take}, because their search did not finish. */
  rollBack(): void {
    if (this.found.length === 0) return;
    for (const { id } of this.found) this.known.delete(id.counter);
    this.parents = this.parents.filter((counter) => this.known.has(counter));
    this.startPage();
  }

  wants({ counter }: EventId, parentId: EventId): boolean {
    const parent = this.known.get(parentId.counter);
    return (
      parent?.actor === parentId.actor &&
      parent.depth < this.maxDepth &&
      // Ignore a parent id that points forward, which rules out cycles.
      counter > parentId.counter &&
      counter >= this.begin &&
      counter < this.end &&
      !this.known.has(counter)
    );
  }

  add(event: CausedEvent): void {
    const { id, parentId, namespace, type = '' } = event;
    if (this.within?.matches(namespace) === false) return;
    const depth = (this.known.get(parentId.counter)?.depth ?? 0) + 1;
    this.found.push({ ...event, depth });
    this.known.set(id.counter, { actor: id.actor, depth, order: ++this.additions });
    if (depth < this.maxDepth) this.addParent(id.counter);
    this.textLength += namespace.length + type.length;
    if (this.found.length >= 2 * PAGE_EVENTS || this.textLength >= 2 * PAGE_TEXT_LENGTH) this.dropLaterHalf();
  }

  /** Returns the found events in ascending order. If `isWhole` is false, the same span must be searched again. */
  take(): { readonly events: readonly Descendant[]; readonly isWhole: boolean } {
    const events = this.sorted();
    const isWhole = this.end === Number.POSITIVE_INFINITY;
    if (!isWhole) this.begin = this.end;
    this.startPage();
    return { events, isWhole };
  }

  private startPage(): void {
    this.end = Number.POSITIVE_INFINITY;
    this.found = [];
    this.textLength = 0;
  }

  private addParent(counter: number): void {
    const last = this.parents.at(-1) ?? 0;
    if (counter > last) this.parents.push(counter);
    else
      this.parents.splice(
        firstWhere(this.parents, (each) => each > counter),
        0,
        counter,
      );
  }

  private sorted(): Descendant[] {
    return this.found.sort((left, right) => left.id.counter - right.id.counter);
  }

  /**
   * Discards the later half of the found events. The earlier half stays complete, because a parent never comes after
   * its child.
   */
  private dropLaterHalf(): void {
    const events = this.sorted();
    const later = events.splice(Math.max(1, events.length >>> 1));
    this.end = later[0]?.id.counter ?? this.end;
    for (const { id } of later) this.known.delete(id.counter);
    this.parents.length = firstWhere(this.parents, (counter) => counter >= this.end);
    this.textLength = events.reduce((sum, { namespace, type = '' }) => sum + namespace.length + type.length, 0);
  }
}
