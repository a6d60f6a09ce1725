import { LIMITS, present } from '../../../base/index.js';
import type { ClientContext } from '../../connection/client-context.js';
import { abortable, pause } from '../../connection/signals.js';
import type { TagCheck } from '../../produce/event-form.js';
import type { Event } from '../../read/event.js';
import type { EventCatalog } from '../event-catalog.js';
import type { EventKind } from '../event-kind.js';
import type { VerifiedRanges } from './erasure-check.js';
import { forEachKind, nameOfTag } from './stored-events.js';
import { fetchTagSamples } from './tag-samples.js';
import { type Gains, gainsOf, nodeTermsOf, tagSelections } from './tag-selection.js';
import { TagWatch } from './tag-watch.js';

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
  /** The watches that were used without a check. One follows shortly, even if there is no further use. */
  private readonly deferred = new Set<TagWatch>();
  private timer: NodeJS.Timeout | undefined;
  /** Settles when the last append that waits for a check, or behind one that does, has been sent or refused. */
  private held: Promise<void> | undefined;
  private isWatching = false;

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
  sendAfter<Result>(checking: Promise<void> | undefined, send: () => Promise<Result>): Promise<Result> {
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

  observe(catalog: EventCatalog, template: string, event: Event): void {
    if (!this.isWatching) return;
    for (const watch of this.watches.get(catalog.kindOf(template, 'template'))?.values() ?? []) watch?.observe(event);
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
    this.isWatching = true;
    return watch;
  }

  private checkWith(watches: readonly TagWatch[], terms: unknown, range?: object): TagCheck | undefined {
    if (watches.length === 0) return undefined;
    let compiled: Gains | undefined;
    const gains: Gains = (event, added) => {
      compiled ??= gainsOf(terms as object, range);
      return compiled(event, added);
    };
    return (signal, mayBeStale = false) => {
      for (const watch of watches) watch.doubt(gains);
      if (!this.start(watches) && watches.every(({ isSettled }) => isSettled)) return undefined;
      const settling = this.settle(watches);
      const isBrief = mayBeStale || !watches.some(({ needsAnswer }) => needsAnswer);
      return abortable(isBrief ? briefly(settling) : settling, signal, 'CANCELLED').then(async () => {
        for (const { failure } of mayBeStale ? [] : watches) if (failure !== undefined) throw failure;
        const nodeTerms = nodeTermsOf(terms as object, range);
        for (const watch of watches) await watch.throwIfMissed(gains, nodeTerms, signal);
      });
    };
  }

  private async settle(watches: readonly TagWatch[]): Promise<void> {
    await Promise.all(watches.map(({ checking }) => checking));
    // A check that was already in flight may not have covered the newest doubt.
    const open = watches.filter(({ isSettled, failure }) => !isSettled && failure === undefined);
    this.check(open.filter(({ checking }) => checking === undefined));
    await Promise.all(open.map(({ checking }) => checking));
  }

  /** Returns whether it has started a check. */
  private start(watches: readonly TagWatch[]): boolean {
    const due = watches.filter((watch) => watch.use());
    for (const watch of watches) if (!due.includes(watch)) this.deferred.add(watch);
    if (this.deferred.size > 0) this.timer ??= setTimeout(() => this.checkDeferred(), LIMITS.tagCheckDelayMs).unref();
    this.check(due);
    return due.length > 0;
  }

  private checkDeferred(): void {
    const watches = [...this.deferred];
    this.timer = undefined;
    this.deferred.clear();
    if (!this.context.closing.aborted) this.check(watches.filter(({ isIdle }) => isIdle));
  }

  private check(due: readonly TagWatch[]): void {
    if (due.length === 0) return;
    for (const watch of due) this.deferred.delete(watch);
    const checking = checkAll(this.context, due).then(() => {
      for (const watch of due) watch.checking = undefined;
    });
    for (const watch of due) watch.checking = checking;
  }
}

/** Makes one call, unless the samples need several responses. Never rejects. */
async function checkAll(context: ClientContext, watches: readonly TagWatch[]): Promise<void> {
  const waiting = [...watches];
  try {
    while (waiting.length > 0) {
      const queries = waiting.map((watch) => watch.begin());
      const samples = await fetchTagSamples(context, queries);
      const answered = waiting.splice(0, samples.length);
      await forEachKind([...answered.entries()], ([at, watch]) => watch.end(present(samples[at], 'a sample')));
    }
  } catch (error) {
    for (const watch of waiting) watch.fail(error);
  }
}

async function briefly(checking: Promise<unknown>): Promise<void> {
  const done = new AbortController();
  await Promise.race([checking, pause(LIMITS.tagCheckWaitMs, [done.signal])]);
  done.abort();
}
