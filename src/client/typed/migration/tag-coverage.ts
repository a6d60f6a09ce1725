import { LIMITS } from '../../../base/index.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import type { TagCheck } from '../../produce/tag-guard.ts';
import type { EventCatalog } from '../event-catalog.ts';
import type { EventKind } from '../event-kind.ts';
import type { VerifiedRanges } from './erasure-check.ts';
import { SelectionCheck } from './selection-check.ts';
import { nameOfTag } from './stored-events.ts';
import { tagSelections } from './tag-selection.ts';
import { TagWatch } from './tag-watch.ts';

/**
 * Refuses the calls that select by a derived tag that stored events lack. An application may create a typed
 * view for each request, so all views of a client share one instance.
 */
export class TagCoverage {
  readonly verified: VerifiedRanges = new WeakMap();
  private readonly context: ClientContext;
  /** The watch is undefined if the kind does not derive that name. */
  private readonly watches = new WeakMap<EventKind, Map<string, TagWatch | undefined>>();
  private readonly aggregates = new WeakMap<EventCatalog, readonly TagWatch[]>();
  /** Settles when the last append that waits for a check, or behind one that does, has been sent or refused. */
  private held: Promise<void> | undefined;

  constructor(context: ClientContext) {
    this.context = context;
  }

  /** Returns undefined unless appends are waiting for a check. */
  finish(): Promise<void> | undefined {
    return this.held;
  }

  /** Returns undefined unless the plain terms of a filter or a condition select by a derived tag. */
  checkOf(catalog: EventCatalog, terms: unknown, range?: object): TagCheck | undefined {
    return this.checkWith(this.watchesOf(catalog, terms), terms, range);
  }

  /** Like {@link checkOf}, but faster, because all aggregates of a definition select by the same names. */
  checkOfAggregate(handled: EventCatalog, terms: unknown): TagCheck | undefined {
    const watches = this.aggregates.get(handled) ?? this.watchesOf(handled, terms);
    this.aggregates.set(handled, watches);
    return this.checkWith(watches, terms);
  }

  /** Sends an append after its check, without letting later appends overtake it. */
  sendAfter<Result>(checking: Promise<unknown> | undefined, send: () => Promise<Result>): Promise<Result> {
    if ((checking ?? this.held) === undefined) return send();
    const turn = Promise.allSettled([this.held, checking]).then(async () => {
      await checking;
      return { sending: send() };
    });
    const release = (): void => {
      if (this.held === held) this.held = undefined;
    };
    const held: Promise<void> = turn.then(release, release);
    this.held = held;
    return turn.then(({ sending }) => sending);
  }

  reset({ kinds }: EventCatalog): void {
    for (const kind of kinds) for (const watch of this.watches.get(kind)?.values() ?? []) watch?.reset();
  }

  private watchesOf({ kinds }: EventCatalog, terms: unknown): TagWatch[] {
    const watches = tagSelections(kinds, terms).flatMap((selection) =>
      selection.kinds.flatMap((kind) => selection.tags.flatMap((tag) => this.watchOf(kind, nameOfTag(tag)) ?? [])),
    );
    return [...new Set(watches)];
  }

  private watchOf(kind: EventKind, name: string): TagWatch | undefined {
    const byName = this.watches.get(kind) ?? new Map<string, TagWatch | undefined>();
    if (name === '' || byName.has(name)) return byName.get(name);
    if (byName.size === LIMITS.definitionTags) byName.clear();
    const watch = kind.neverDerives(name) ? undefined : new TagWatch(this.context, kind, name);
    this.watches.set(kind, byName.set(name, watch));
    return watch;
  }

  private checkWith(watches: readonly TagWatch[], terms: unknown, range?: object): TagCheck | undefined {
    return watches.length === 0 ? undefined : new SelectionCheck(this.context, watches, terms as object, range);
  }
}
