import { FlotillaError, LIMITS, toFlotillaError } from '../../../base/index.js';
import type { proto } from '../../../codecs/index.js';
import type { ClientContext } from '../../connection/client-context.js';
import { warnOnce } from '../../options/warnings.js';
import type { Event } from '../../read/event.js';
import type { ReadStarted } from '../../read/read-options.js';
import type { EventKind } from '../event-kind.js';
import { recordedThrough } from './migrated-through.js';
import { eventsAfter, lacksTag, nameOfTag, sampleAfter, underivableTag } from './stored-events.js';
import { fetchTagSamples, type TagSample } from './tag-samples.js';

type Finding =
  | { readonly kind: 'checked'; readonly through: string }
  | { readonly kind: 'missing'; readonly id: string };

/** What one client knows about whether the stored events of one kind have one derived tag. */
export class TagWatch {
  /** The check in flight, which never rejects. */
  checking: Promise<void> | undefined;
  private readonly context: ClientContext;
  private readonly kind: EventKind;
  private readonly name: string;
  private state: Finding | { readonly kind: 'unknown' | 'denied' } = { kind: 'unknown' };
  /** The incarnation that `state` describes. */
  private incarnation = '';
  private recorded: proto.Definition | undefined;
  /** The error of the last check, if that could have refused a command. */
  private failure: FlotillaError | undefined;
  private uses = 0;
  private checkedMs = 0;
  /** Set if the client has read an event without the tag since the last check. */
  private suspectId: string | undefined;

  constructor(context: ClientContext, kind: EventKind, name: string) {
    this.context = context;
    this.kind = kind;
    this.name = name;
  }

  /** Whether a command can go ahead on what is known, while another call checks the newest events. */
  get isSettled(): boolean {
    if (this.suspectId !== undefined || this.failure !== undefined) return false;
    return this.state.kind === 'checked' || !this.mayRefuse;
  }

  /** Whether another check could give a first warning. */
  get mayWarn(): boolean {
    return this.state.kind === 'checked' || this.state.kind === 'unknown';
  }

  get mayRefuse(): boolean {
    return this.state.kind === 'unknown' || (this.state.kind !== 'denied' && this.isPending);
  }

  /** Whether the definition was recorded without the tag, and no migration has finished adding it. */
  private get isPending(): boolean {
    return this.recorded !== undefined && (this.recordedTag?.pending ?? true);
  }

  private get recordedTag(): proto.DefinitionTag | undefined {
    return this.recorded?.tags.find(({ name }) => name === this.name);
  }

  /** Counts a use, and returns whether it should start a check. The gaps between checks double, up to a time limit. */
  use(isCommand: boolean): boolean {
    if (this.checking !== undefined || this.state.kind === 'denied') return false;
    const uses = ++this.uses;
    if ((uses & (uses - 1)) === 0 || (isCommand && !this.isSettled)) return true;
    return Math.abs(performance.now() - this.checkedMs) > LIMITS.tagCheckMs;
  }

  /** Takes note of an event that the application has read. Only a check can confirm that it still lacks the tag. */
  observe(event: Event): void {
    if (this.state.kind !== 'checked' || this.suspectId !== undefined) return;
    if (event.tags.some((tag) => nameOfTag(tag) === this.name)) return;
    if (event.id > this.state.through && lacksTag(this.kind, event, this.name)) this.suspectId = event.id;
  }

  /** Makes the next use start from the recorded definitions. */
  reset(): void {
    this.state = { kind: 'unknown' };
    this.uses = 0;
    this.suspectId = undefined;
  }

  throwIfIncomplete(): void {
    if (this.state.kind === 'missing' && this.isPending)
      throw new FlotillaError('MIGRATION_NEEDED', `${this.describeGap(this.state.id)}. Nothing was appended`);
    if (this.failure !== undefined) throw this.failure;
  }

  /** Starts a check, and returns what to ask the node. */
  begin(): proto.TagQuery {
    if (this.state.kind !== 'unknown' && this.incarnation !== this.context.incarnation.first) this.reset();
    return this.queryAfter(this.state.kind === 'checked' ? this.state.through : undefined);
  }

  /** Ends a check with the node's answer. Never rejects. */
  async end(sample: TagSample): Promise<void> {
    try {
      const sampled = await this.checkSample(sample);
      const finding = sampled.kind === 'missing' ? sampled : ((await this.earlierGap()) ?? sampled);
      if (finding.kind === 'missing') this.warnOfGap(finding.id);
      this.state = finding;
      this.incarnation = this.context.incarnation.first;
      this.settle(undefined);
    } catch (error) {
      this.fail(error);
    }
  }

  fail(error: unknown): void {
    const failure = toFlotillaError(error);
    // Stop checking if the caller lacks the permission to read, because a retry would fail too.
    if (failure.code === 'PERMISSION_DENIED') this.state = { kind: 'denied' };
    // Start over if a restore has lost the event at which the check continued.
    if (failure.code === 'POSITION_MISMATCH') this.reset();
    this.settle(this.mayRefuse ? failure : undefined);
  }

  private settle(failure: FlotillaError | undefined): void {
    this.failure = failure;
    this.checkedMs = performance.now();
    if (failure === undefined) this.suspectId = undefined;
  }

  private queryAfter(after: string | undefined): proto.TagQuery {
    const start: proto.TagQuery['start'] = after === undefined ? undefined : { $case: 'after', value: after };
    return { glob: this.kind.template.glob, tagName: this.name, start };
  }

  private async checkSample(first: TagSample): Promise<Finding> {
    const { context, kind, name, state } = this;
    this.recorded = first.definition;
    const after = state.kind === 'checked' ? state.through : recordedThrough(kind, name, this.recorded);
    let sample = first;
    let gap = this.gapAmong(sample.events, after);
    if (gap === undefined && state.kind !== 'checked' && after < (this.recordedTag?.completeThrough ?? '')) {
      // Sample from the start. The node skipped the migrated events, but the migration ran another `tags` function.
      [sample = first] = await fetchTagSamples(context, [this.queryAfter('')]);
      gap = this.gapAmong(sample.events, after);
    }
    if (gap !== undefined) return gap;
    // Events that rightly lack an optional tag can fill the page. Only a new tag is worth the cost of reading further.
    const isNew = this.isPending && (this.recordedTag !== undefined || kind.mayDerive(name));
    if (isNew && (sample.hasMore || sample.isUnindexed)) return await this.checkEnds(after);
    return { kind: 'checked', through: sample.isUnindexed ? after : sample.endId };
  }

  /** Reads the oldest and the newest events after an id. */
  private async checkEnds(after: string): Promise<Finding> {
    let through: string | undefined;
    const onStarted = ({ endId = '' }: ReadStarted): void => {
      through ??= endId;
    };
    const options = { limit: LIMITS.tagCheckEvents, onStarted };
    for await (const event of sampleAfter(this.context, this.kind, after, options)) {
      const gap = this.gapAmong([event], after);
      if (gap !== undefined) return gap;
    }
    return { kind: 'checked', through: through ?? after };
  }

  /** Reads an event again that was seen without the tag, because a sample need not include it. */
  private async earlierGap(): Promise<Finding | undefined> {
    const endAt = this.state.kind === 'missing' ? this.state.id : this.suspectId;
    if (endAt === undefined) return undefined;
    const options = { glob: this.kind.template.glob, endAt, backwards: true, limit: 1 };
    for await (const events of eventsAfter(this.context, '', options))
      if (events.length > 0) return this.gapAmong(events, endAt);
    return undefined;
  }

  /** Also warns of the invalid events after an id. Earlier ones were accepted by a migration, or have been reported. */
  private gapAmong(events: readonly Event[], after: string): Finding | undefined {
    const { kind, name } = this;
    for (const event of events) {
      if (kind.match(event.namespace) === undefined) continue;
      if (lacksTag(kind, event, name)) return { kind: 'missing', id: event.id };
      const problem = event.id > after ? underivableTag(kind, event, name, this.context.stream) : undefined;
      if (problem !== undefined) this.warn(`selecting by a tag misses ${problem}`, 'invalid');
    }
    return undefined;
  }

  private warnOfGap(id: string): void {
    const tag = this.recordedTag;
    // A gap after a later migration is a new one, and needs another warning.
    this.warn(this.describeGap(id), tag?.pending === false ? tag.completeThrough : '');
  }

  private warn(message: string, key: string): void {
    const { context, kind, name } = this;
    warnOnce('FLOTILLA_MISSING_TAGS', message, `${context.incarnation.first} ${kind.template.glob} ${name} ${key}`);
  }

  private describeGap(id: string): string {
    return (
      `stored ${this.kind.template.text} events, such as ${id}, lack the tag "${this.name}" that their definition ` +
      `derives, so selecting by it misses them; run migrate() on the stream "${this.context.stream}" to add it`
    );
  }
}
