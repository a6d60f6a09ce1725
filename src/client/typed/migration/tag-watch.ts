import { FlotillaError, LIMITS, toFlotillaError } from '../../../base/index.ts';
import type { proto } from '../../../codecs/index.ts';
import { type DerivedTag, parseEventId } from '../../../event/index.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import type { Event } from '../../read/event.ts';
import type { ReadOptions } from '../../read/read-options.ts';
import type { EventKind } from '../event-kind.ts';
import { recordedThrough } from './migrated-through.ts';
import { derive, eventsAfter, nameOfTag, rawTagsOf, sampleAfter } from './stored-events.ts';
import { fetchTagSamples, type TagSample } from './tag-samples.ts';
import type { Gains } from './tag-selection.ts';

/** A stored event, without its data, and the derived tags that it lacks. */
interface Gap extends Pick<Event, 'id' | 'counter' | 'namespace' | 'type' | 'tags'> {
  readonly missing: readonly string[];
}

/** What one client knows about the stored events of one kind that lack one derived tag. */
export class TagWatch {
  /** The check in flight, which never rejects. */
  checking: Promise<void> | undefined;
  /** The error of the last check. */
  failure: FlotillaError | undefined;
  /** Has the counter of `through`. */
  checked: DerivedTag;
  /** Whether the stream had grown at the last check. */
  isGrowing = true;
  /** When events last lacked the tag without being a gap. */
  optionalMs = Number.NEGATIVE_INFINITY;
  /** Whether the caller may not read, so that nothing is checked. */
  isDenied = false;
  private readonly context: ClientContext;
  private readonly kind: EventKind;
  private readonly name: string;
  /** The id up to which `gaps` is complete. Undefined before the first check. */
  private through: string | undefined;
  /** By id. One more than a page means that there are too many to list. */
  private readonly gaps = new Map<string, Gap>();
  private incarnation = '';
  private recorded: proto.Definition | undefined;
  /** An event that lacked the tag when it was last seen. A check must read it again. */
  private suspectId: string | undefined;

  constructor(context: ClientContext, kind: EventKind, name: string) {
    this.context = context;
    this.kind = kind;
    this.name = name;
    this.checked = { name, template: kind.template.glob, checkedCounter: 0 };
  }

  /** Whether a check can start. */
  get isIdle(): boolean {
    return this.checking === undefined && !this.isDenied;
  }

  private get recordedTag(): proto.DefinitionTag | undefined {
    return this.recorded?.tags.find(({ name }) => name === this.name);
  }

  private get isFull(): boolean {
    return this.gaps.size > LIMITS.untaggedEvents;
  }

  /** Whether a selection misses none of the events up to `through`. */
  isClearFor(gains: Gains): boolean {
    if (this.through === undefined || this.incarnation !== this.context.incarnation.first) return this.isDenied;
    return this.gaps.size === 0 || this.missedBy(gains).length === 0;
  }

  /** If a selection would be refused, the next check finds out whether a migration has closed the gap. */
  doubt(gains: Gains): void {
    if (this.gaps.size > 0) this.suspectId ??= this.missedBy(gains)[0]?.id;
  }

  /** Makes the next use start from the recorded definitions. */
  reset(): void {
    this.through = undefined;
    this.gaps.clear();
    this.checked = { ...this.checked, checkedCounter: 0 };
    this.suspectId = undefined;
  }

  async throwIfMissed(gains: Gains, nodeTerms: ReadOptions | undefined, signal?: AbortSignal): Promise<void> {
    for (const gap of this.missedBy(gains))
      if (this.isFull || nodeTerms === undefined || (await this.satisfies(gap, { ...nodeTerms, signal })))
        throw this.errorFor(gap);
  }

  private async satisfies({ id }: Gap, terms: ReadOptions): Promise<boolean> {
    const options = { ...terms, glob: this.kind.template.glob, startAt: id, endAt: id };
    for await (const events of eventsAfter(this.context, '', options)) if (events.length > 0) return true;
    return false;
  }

  private errorFor(gap: Gap): FlotillaError {
    return new FlotillaError(
      'MIGRATION_NEEDED',
      `${this.isFull ? `more than ${LIMITS.untaggedEvents} ` : ''}stored ${this.kind.template.text} events, such as ` +
        `${gap.id}, lack the tag "${this.name}" that their definition derives, so selecting by it misses them; ` +
        `run migrate() on the stream "${this.context.stream}" to add it`,
    );
  }

  /** Starts a check, and returns what to ask the node. */
  begin(): proto.TagQuery {
    if (this.through !== undefined && this.incarnation !== this.context.incarnation.first) this.reset();
    return this.queryAfter(this.through);
  }

  /** Ends a check with the node's answer. Never rejects. */
  async end(given: TagSample): Promise<void> {
    try {
      let sample = given;
      const { suspectId } = this;
      if (suspectId !== undefined && !(await this.confirm(suspectId))) {
        this.reset();
        sample = await this.sampleAfter(undefined);
      }
      const through = await this.checkSample(sample);
      this.isGrowing = through !== this.through;
      this.through = through;
      this.checked = { ...this.checked, checkedCounter: through === '' ? 0 : parseEventId(through, 'end_id').counter };
      this.incarnation = this.context.incarnation.first;
      if (this.suspectId === suspectId) this.suspectId = undefined;
      this.failure = undefined;
    } catch (error) {
      this.fail(error);
    }
  }

  fail(error: unknown): void {
    const failure = toFlotillaError(error);
    // Stop checking if the caller lacks the permission to read, because a retry would fail too.
    this.isDenied = failure.code === 'PERMISSION_DENIED';
    // Start over if a restore has lost the event at which the check continued.
    if (failure.code === 'POSITION_MISMATCH' || this.isDenied) this.reset();
    this.failure = this.isDenied ? undefined : failure;
  }

  private missedBy(gains: Gains): Gap[] {
    const gaps = [...this.gaps.values()];
    return this.isFull ? gaps.slice(-1) : gaps.filter((gap) => gains(gap, gap.missing));
  }

  private queryAfter(after: string | undefined): proto.TagQuery {
    const start: proto.TagQuery['start'] = after === undefined ? undefined : { $case: 'after', value: after };
    return { glob: this.kind.template.glob, tagName: this.name, start };
  }

  private async sampleAfter(after: string | undefined): Promise<TagSample> {
    return (await fetchTagSamples(this.context, [this.queryAfter(after)]))[0] as TagSample;
  }

  /** Whether an event still lacks the tag. */
  private async confirm(id: string): Promise<boolean> {
    const { context, kind } = this;
    const options = { glob: kind.template.glob, endAt: id, backwards: true, limit: 1 } as const;
    for await (const events of eventsAfter(context, '', { ...options, consistency: 'confirmed' }))
      if (events.length > 0) return events[0]?.id === id && this.collect(events) > 0;
    return false;
  }

  /** Collects the gaps, and returns the id up to which it has looked. */
  private async checkSample(first: TagSample): Promise<string> {
    const { context, kind, name, through } = this;
    this.recorded = first.definition;
    const after = through ?? recordedThrough(kind, name, this.recorded);
    this.collect(first.events);
    // The node skipped the migrated events, but the migration may have run another `tags` function.
    const isOutdated = through === undefined && after < (this.recordedTag?.completeThrough ?? '');
    let hasMore = isOutdated || first.hasMore;
    for (let pages = 0, from = after; hasMore && !this.isFull && pages < LIMITS.untaggedPages; pages++) {
      const page = await this.sampleAfter(from);
      this.collect(page.events);
      from = page.events.at(-1)?.id ?? '';
      hasMore = page.hasMore && from !== '';
    }
    // The index does not list the events whose tag has an outdated value.
    const hasOldValues = [...this.gaps.values()].some(({ tags }) => tags.some((tag) => nameOfTag(tag) === name));
    if (through === undefined && (hasOldValues || first.isUnindexed))
      for await (const event of sampleAfter(context, kind, hasOldValues ? '' : after, {
        limit: LIMITS.tagCheckEvents,
      })) {
        if (this.isFull) break;
        this.collect([event]);
      }
    return first.isUnindexed ? after : first.endId;
  }

  /** Remembers the events that lack the tag, and returns their number. */
  private collect(events: readonly Event[]): number {
    let count = 0;
    for (const event of events) {
      const missing = this.missingTagsOf(event);
      if (!missing.some((tag) => nameOfTag(tag) === this.name)) {
        const isNew = this.through !== undefined && !event.tags.some((tag) => nameOfTag(tag) === this.name);
        if (isNew) this.optionalMs = this.context.clock.nowMs();
        continue;
      }
      const { id, counter, namespace, type, tags } = event;
      if (!this.isFull) this.gaps.set(id, { id, counter, namespace, type, tags, missing });
      count++;
    }
    return count;
  }

  /** The raw data of an invalid event counts too, unless a migration has accepted it. */
  private missingTagsOf(event: Event): readonly string[] {
    const { kind, name } = this;
    if (kind.match(event.namespace) === undefined) return [];
    const derived = derive(kind, event);
    if (derived.kind === 'valid') return derived.missing;
    const isAccepted = event.id <= recordedThrough(kind, name, this.recorded);
    return derived.kind === 'newer' || isAccepted ? [] : rawTagsOf(kind, event, new Set([name])).tags;
  }
}
