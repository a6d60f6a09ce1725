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
import { tagSelections } from './tag-selection.js';
import { TagWatch } from './tag-watch.js';

/**
 * Tells the application when it selects by a derived tag that stored events lack. An application may create a typed
 * view for each request, so all views of a client share one instance.
 */
export class TagCoverage {
  readonly verified: VerifiedRanges = new WeakMap();
  private readonly context: ClientContext;
  /** The watch is undefined if the kind does not derive that name. */
  private readonly watches = new WeakMap<EventKind, Map<string, TagWatch | undefined>>();
  private readonly aggregates = new WeakMap<EventCatalog, TagCheck | undefined>();
  /** The watches that were used without a check. One follows shortly, even if there is no further use. */
  private readonly deferred = new Set<TagWatch>();
  private timer: NodeJS.Timeout | undefined;
  private background: Promise<void> | undefined;
  private isWatching = false;

  constructor(context: ClientContext) {
    this.context = context;
  }

  /** Runs the deferred checks of a client that is closing. Returns undefined if there are none. */
  finish(): Promise<void> | undefined {
    const checking = this.checkDeferred();
    const comparing = this.context.tagReads?.check();
    if ((checking ?? comparing) === undefined) return undefined;
    return briefly(Promise.all([checking, comparing]));
  }

  /** Returns undefined unless the plain terms of a filter or a condition select by a derived tag. */
  checkOf({ kinds }: EventCatalog, terms: unknown): TagCheck | undefined {
    if (typeof terms !== 'object') return undefined;
    const watches = tagSelections(kinds, terms).flatMap((selection) =>
      selection.kinds.flatMap((kind) => selection.tags.flatMap((tag) => this.watchOf(kind, nameOfTag(tag)) ?? [])),
    );
    if (watches.length === 0) return undefined;
    const distinct = [...new Set(watches)];
    return {
      warnDuring: (call) => this.warnDuring(distinct, call),
      requireComplete: (signal) => this.requireComplete(distinct, signal),
    };
  }

  /** Like {@link checkOf}, but computed once, because all aggregates of a definition select by the same names. */
  checkOfAggregate(handled: EventCatalog, terms: unknown): TagCheck | undefined {
    if (!this.aggregates.has(handled)) this.aggregates.set(handled, this.checkOf(handled, terms));
    return this.aggregates.get(handled);
  }

  observe(catalog: EventCatalog, template: string, event: Event): void {
    if (!this.isWatching) return;
    for (const watch of this.watches.get(catalog.kindOf(template, 'template'))?.values() ?? []) watch?.observe(event);
  }

  reset({ kinds }: EventCatalog): void {
    for (const kind of kinds) for (const watch of this.watches.get(kind)?.values() ?? []) watch?.reset();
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

  private warnDuring<Result>(watches: readonly TagWatch[], call: Promise<Result>): Promise<Result> {
    const checking = this.start(watches, false);
    if (checking === undefined) return call;
    // Wait briefly, so that a script gets its warning before it closes the client.
    return call.then(async (result) => {
      await briefly(checking);
      return result;
    });
  }

  private requireComplete(watches: readonly TagWatch[], signal: AbortSignal | undefined): Promise<void> | undefined {
    if (this.start(watches, true) === undefined && watches.every(({ isSettled }) => isSettled)) return undefined;
    const checks = Promise.all(watches.map(({ checking }) => checking));
    const waiting: Promise<unknown> = watches.some(({ mayRefuse }) => mayRefuse) ? checks : briefly(checks);
    return abortable(waiting, signal, 'CANCELLED').then(() => {
      for (const watch of watches) watch.throwIfIncomplete();
    });
  }

  private start(watches: readonly TagWatch[], isCommand: boolean): Promise<void> | undefined {
    const due = watches.filter((watch) => watch.use(isCommand));
    for (const watch of watches) if (!due.includes(watch)) this.deferred.add(watch);
    if (this.deferred.size > 0) this.defer();
    return due.length === 0 ? undefined : this.check(due);
  }

  private defer(): void {
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      if (this.background === undefined) void this.checkDeferred();
      else this.defer();
    }, LIMITS.tagCheckDelayMs).unref();
  }

  private checkDeferred(): Promise<void> | undefined {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.deferred.size === 0) return this.background;
    const watches = [...this.deferred];
    this.deferred.clear();
    // Let the checks in flight finish first, because they may have started before this use of the tag.
    this.background = Promise.all([this.background, ...watches.map(({ checking }) => checking)]).then(async () => {
      await this.check(watches.filter(({ checking, mayWarn }) => checking === undefined && mayWarn));
      this.background = undefined;
    });
    return this.background;
  }

  private check(due: readonly TagWatch[]): Promise<void> {
    for (const watch of due) this.deferred.delete(watch);
    const checking = checkAll(this.context, due).then(() => {
      for (const watch of due) watch.checking = undefined;
      return this.context.tagReads?.check();
    });
    for (const watch of due) watch.checking = checking;
    return checking;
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
