import { FlotillaError, LIMITS } from '../../base/index.js';
import type { proto } from '../../wire/index.js';
import type { ClientContext } from '../connection/retry-state.js';
import type { Event } from '../read/event.js';
import type { ReadStarted } from '../read/read-options.js';
import type { EventKind } from '../typed/event-kind.js';
import { warnOnce } from '../warnings.js';
import { derivationsOf, hasNewUpcast } from './fingerprints.js';
import { definitionsByGlob } from './recorded-definitions.js';
import { eventsAfter, missingTags, nameOfTag, sampleAfter, underivableTag } from './stored-events.js';

export type FetchDefinitions = () => Promise<ReadonlyMap<string, proto.Definition>>;

type State =
  | { readonly kind: 'unknown' | 'denied' }
  | { readonly kind: 'complete'; readonly through: string }
  | { readonly kind: 'missing'; readonly message: string; readonly stopsCommands: boolean };

/** What one client knows about whether the stored events of one kind have one derived tag. */
export class TagWatch {
  /** The check in flight, which never rejects. */
  checking: Promise<void> | undefined;
  private readonly context: ClientContext;
  private readonly kind: EventKind;
  private readonly name: string;
  private state: State = { kind: 'unknown' };
  private uses = 0;
  private checkedMs = 0;
  /** Set if the client has read an event without the tag since the last check. */
  private suspectId: string | undefined;
  /** The exclusive bounds of the events that the samples have skipped. */
  private skipped: { after: string; before: string } | undefined;
  /** A skipped event that lacked the tag. Each check reads it again, because a sample would not. */
  private foundId: string | undefined;

  constructor(context: ClientContext, kind: EventKind, name: string) {
    this.context = context;
    this.kind = kind;
    this.name = name;
  }

  /** Whether a command can go ahead on what is known, while another call checks the newest events. */
  get isSettled(): boolean {
    const { state } = this;
    if (this.suspectId !== undefined) return false;
    return state.kind === 'missing' ? !state.stopsCommands : state.kind !== 'unknown';
  }

  /** Whether another check could give a first warning. */
  get mayWarn(): boolean {
    return this.state.kind === 'complete' || this.state.kind === 'unknown';
  }

  get needsScan(): boolean {
    return this.skipped !== undefined && this.state.kind === 'complete';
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
    if (this.state.kind !== 'complete' || this.suspectId !== undefined) return;
    if (event.tags.some((tag) => nameOfTag(tag) === this.name)) return;
    if (event.id > this.state.through && this.isMissingFrom(event)) this.suspectId = event.id;
  }

  /** Makes the next use start from the recorded definitions. */
  reset(): void {
    this.state = { kind: 'unknown' };
    this.uses = 0;
    this.skipped = undefined;
  }

  throwIfIncomplete(): void {
    if (this.state.kind === 'missing' && this.state.stopsCommands)
      throw new FlotillaError('MIGRATION_NEEDED', `${this.state.message}. Nothing was appended`);
  }

  async check(fetchDefinitions: FetchDefinitions): Promise<void> {
    try {
      this.state = await this.nextState(fetchDefinitions);
    } catch (error) {
      // The application's own call reports an unavailable cluster. A caller that may not read has nothing to retry.
      const isDenied = error instanceof FlotillaError && error.code === 'PERMISSION_DENIED';
      if (isDenied) this.state = { kind: 'denied' };
      else if (this.state.kind === 'complete') this.state = { kind: 'unknown' };
    }
    this.checkedMs = performance.now();
    this.suspectId = undefined;
  }

  /** Checks one page of the skipped events. */
  async scan(): Promise<void> {
    const { context, kind, skipped } = this;
    if (skipped === undefined) return;
    const { glob } = kind.template;
    const options = { glob, endBefore: skipped.before, limit: LIMITS.tagCheckEvents };
    let [count, bytes] = [0, 0];
    for await (const events of eventsAfter(context, skipped.after, options)) {
      for (const event of events) {
        bytes += event.data.byteLength;
        if (kind.match(event.namespace) === undefined) continue;
        this.warnIfUnderivable(event);
        if (!this.isMissingFrom(event)) continue;
        this.foundId = event.id;
        this.state = this.reportMissing(event, (await definitionsByGlob(context)).get(glob));
        this.skipped = undefined;
        return;
      }
      count += events.length;
      skipped.after = events.at(-1)?.id ?? skipped.after;
      if (bytes > LIMITS.sampleBytes) return;
    }
    if (count < options.limit && this.skipped?.before === options.endBefore) this.skipped = undefined;
  }

  /** The id up to which a migration has added the values that this program derives, or empty. */
  async migratedThrough(recorded: proto.Definition | undefined, signal?: AbortSignal): Promise<string> {
    if (recorded === undefined || hasNewUpcast(this.kind, this.name, recorded.version)) return '';
    const tag = recorded.tags.find(({ name }) => name === this.name);
    if (!tag?.completeThrough || tag.derivation !== (derivationsOf(this.kind).get(this.name) ?? '')) return '';
    // An equal derivation does not prove equal values, because the schema or another branch may have changed.
    const options = { limit: LIMITS.definitionSamples, endAt: tag.completeThrough, signal };
    for await (const event of sampleAfter(this.context, this.kind, '', options))
      if (this.isMissingFrom(event)) return '';
    return tag.completeThrough;
  }

  private async nextState(fetchDefinitions: FetchDefinitions): Promise<State> {
    const { context, kind, state } = this;
    const fetchRecorded = async () => (await fetchDefinitions()).get(kind.template.glob);
    const { foundId: endAt } = this;
    if (endAt !== undefined) {
      const options = { glob: kind.template.glob, endAt, backwards: true, limit: 1 };
      for await (const [event] of eventsAfter(context, '', options))
        if (event?.id === endAt && this.isMissingFrom(event)) return this.reportMissing(event, await fetchRecorded());
      this.foundId = undefined;
    }
    const after = state.kind === 'complete' ? state.through : await this.migratedThrough(await fetchRecorded());
    let through: string | undefined;
    const onStarted = ({ endId = '' }: ReadStarted): void => {
      through ??= endId;
    };
    const onSkipped = (start: string, before: string): void => {
      this.skipped ??= { after: start, before };
      this.skipped.before = before;
    };
    const options = { limit: LIMITS.tagCheckEvents, onStarted };
    for await (const event of sampleAfter(context, kind, after, options, onSkipped)) {
      this.warnIfUnderivable(event);
      if (this.isMissingFrom(event)) return this.reportMissing(event, await fetchRecorded());
    }
    // The scan may have found an event meanwhile.
    return this.foundId === undefined ? { kind: 'complete', through: through ?? after } : this.state;
  }

  private reportMissing({ id }: Event, recorded: proto.Definition | undefined): State {
    const { context, kind, name } = this;
    const tag = recorded?.tags.find((each) => each.name === name);
    const stopsCommands = recorded !== undefined && (tag?.pending ?? true);
    const message =
      `stored ${kind.template.text} events, such as ${id}, lack the tag "${name}" that their definition ` +
      `derives, so selecting by it misses them; run migrate() on the stream "${context.stream}" to add it`;
    // A gap after a later migration is a new one, and needs another warning.
    const gap = tag?.pending === false ? tag.completeThrough : '';
    warnOnce('FLOTILLA_MISSING_TAGS', message, `${context.incarnation.first} ${kind.template.glob} ${name} ${gap}`);
    return { kind: 'missing', message, stopsCommands };
  }

  private warnIfUnderivable(event: Event): void {
    const { context, kind, name } = this;
    const problem = underivableTag(kind, event, name);
    if (problem === undefined) return;
    const key = `invalid ${context.incarnation.first} ${kind.template.glob} ${name}`;
    warnOnce('FLOTILLA_MISSING_TAGS', `selecting by a tag misses ${problem}`, key);
  }

  private isMissingFrom(event: Event): boolean {
    return missingTags(this.kind, event).some((tag) => nameOfTag(tag) === this.name);
  }
}
