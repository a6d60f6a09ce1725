import { LIMITS, present } from '../../../base/index.ts';
import type { DerivedTag } from '../../../event/index.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import { abortable, pause } from '../../connection/signals.ts';
import type { TagCheck } from '../../produce/tag-guard.ts';
import { forEachKind } from './stored-events.ts';
import { fetchTagSamples } from './tag-samples.ts';
import { type Gains, gainsOf, nodeTermsOf } from './tag-selection.ts';
import type { TagWatch } from './tag-watch.ts';

/** Applies the watches of a filter or a condition to its values. */
export class SelectionCheck implements TagCheck {
  private readonly context: ClientContext;
  private readonly watches: readonly TagWatch[];
  private readonly terms: object;
  private readonly range: object | undefined;
  private compiled: Gains | undefined;

  constructor(context: ClientContext, watches: readonly TagWatch[], terms: object, range: object | undefined) {
    this.context = context;
    this.watches = watches;
    this.terms = terms;
    this.range = range;
  }

  private readonly gains: Gains = (event, added) => {
    this.compiled ??= gainsOf(this.terms, this.range);
    return this.compiled(event, added);
  };

  get isClear(): boolean {
    return this.watches.every((watch) => watch.isClearFor(this.gains));
  }

  get suitsLeader(): boolean {
    const { context, watches } = this;
    // Before the baseline version, the leader may be an unsupported node, which would skip the check.
    if (context.pool.versionCheck.isNeeded) return false;
    const sinceMs = context.clock.nowMs() - LIMITS.ownTagChecksMs;
    return watches.every(({ optionalMs }) => optionalMs < sinceMs);
  }

  get derivedTags(): DerivedTag[] {
    return this.watches.filter(({ isDenied }) => !isDenied).map(({ checked }) => checked);
  }

  avoidLeader(): void {
    for (const watch of this.watches) watch.optionalMs = this.context.clock.nowMs();
  }

  async run(signal: AbortSignal | undefined, mayBeStale = false): Promise<void> {
    const { watches, gains } = this;
    // What this check finds refuses later calls.
    if (mayBeStale && this.isClear) return this.start();
    for (const watch of watches) watch.doubt(gains);
    const settling = this.settle();
    await abortable(mayBeStale ? briefly(settling) : settling, signal, 'CANCELLED');
    for (const { failure } of mayBeStale ? [] : watches) if (failure !== undefined) throw failure;
    const nodeTerms = nodeTermsOf(this.terms, this.range);
    for (const watch of watches) await watch.throwIfMissed(gains, nodeTerms, signal);
  }

  async during<Result>(reading: Promise<Result>, signal: AbortSignal | undefined, mayBeStale = false): Promise<Result> {
    if (!this.isCurrent) return (await Promise.all([reading, this.run(signal, mayBeStale)]))[0];
    // The read reports the end of the stream. If that has not moved, there is nothing to check.
    const result = await reading;
    if (!this.isCurrent) await this.run(signal, mayBeStale);
    return result;
  }

  private get isCurrent(): boolean {
    const { knownCounter } = this.context.incarnation;
    return (
      this.isClear && this.watches.every((watch) => !watch.isGrowing && watch.checked.checkedCounter >= knownCounter)
    );
  }

  /** A check in flight may have begun too early. The calls that wait for it share the next one. */
  private async settle(): Promise<void> {
    const inFlight = (): Promise<void>[] => this.watches.flatMap(({ checking }) => checking ?? []);
    const earlier = inFlight();
    if (earlier.length > 0) await Promise.all(earlier);
    this.start();
    await Promise.all(inFlight());
  }

  private start(): void {
    const due = this.watches.filter(({ isIdle }) => isIdle);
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
