import { Semaphore, type TimeSlices, type Waiter } from '../../async/index.ts';
import { counter, ignoreFailure, LIMITS } from '../../base/index.ts';
import { type BodyReader, batchesOf, type LogRecord, openStoredBatch, plainSizeOf } from '../../codecs/index.ts';
import { type EventId, type MarkedFields, type Query, TagRule } from '../../event/index.ts';
import { definitionsCommand } from '../../state-machines/stream/index.ts';
import { firstOf, type StreamGroup } from '../base/stream-group.ts';
import { type EventIndex, withLinkEntries } from '../event-index/index.ts';
import { RecordedTags } from './recorded-tags.ts';
import { untaggedEvents } from './untagged-search.ts';

export interface UntaggedEvent extends MarkedFields {
  readonly id: EventId;
  readonly deliverAt?: number | undefined;
}

/** What a replica knows about the events that do not meet one rule. */
export class TagWatch {
  readonly rule: TagRule;
  /** See `RecordedTags.completeThrough`. */
  migratedThrough = 0;
  /** The last {@link metThrough} that this node has tried to record. */
  proposedThrough = 0;
  /** `events` is complete up to this counter. It stops advancing while the list is full. */
  through = 0;
  /** Ascending. */
  events: UntaggedEvent[] = [];
  /** The last link record that `events` reflects. */
  linkIndex = 0;
  erasureIndex = 0;
  readonly updates = new Semaphore(1);
  isUpdating = false;

  constructor(rule: TagRule) {
    this.rule = rule;
  }

  get isFull(): boolean {
    return this.events.length >= LIMITS.watchedEvents;
  }

  get metThrough(): number {
    return (this.events[0]?.id.counter ?? this.through + 1) - 1;
  }

  add(events: readonly UntaggedEvent[], through: number): void {
    for (const { id, namespace, type, tags, marks, deliverAt } of events) {
      if (this.isFull) return;
      this.events.push({ id, namespace, type, tags, marks, deliverAt });
      this.through = id.counter;
      this.linkIndex = 0;
    }
    this.through = through;
  }
}

/** A watch that is behind by at most this many events follows the cached records, without the index. */
const FOLLOWED_EVENTS = 1024;

/**
 * Finds the untagged events of a replica. It remembers how far it has searched for each rule, so a stream whose events
 * are all tagged costs one test per event and rule.
 */
export class TagWatches {
  private readonly group: StreamGroup;
  private readonly index: EventIndex;
  private readonly slices: TimeSlices;
  private readonly watches = new Map<string, TagWatch>();
  private recordedTags = new RecordedTags([]);

  constructor(group: StreamGroup, index: EventIndex, slices: TimeSlices) {
    this.group = group;
    this.index = index;
    this.slices = slices;
  }

  get recorded(): RecordedTags {
    const { definitions } = this.group.state.machine;
    if (this.recordedTags.definitions !== definitions) this.recordedTags = new RecordedTags(definitions);
    return this.recordedTags;
  }

  /** Throws INVALID_ARGUMENT for an invalid template. */
  watchOf(template: string, name: string, version: number): TagWatch {
    const { watches } = this;
    const watch = watches.getOrInsertComputed(TagRule.keyOf(template, name, version), () => {
      return new TagWatch(new TagRule(template, name, version));
    });
    if (watches.size > LIMITS.tagWatches) watches.delete(watches.keys().next().value ?? '');
    return watch;
  }

  /** Brings the watches up to the last applied event, or as far as their lists reach. */
  async update(watches: readonly TagWatch[], waiter: Waiter): Promise<void> {
    const end = this.group.state.machine.lastCounter;
    const idle = watches.filter(({ isUpdating }) => !isUpdating);
    for (const watch of idle) this.dropOutdated(watch);
    this.follow(
      idle.filter(({ through }) => through < end && through >= end - FOLLOWED_EVENTS),
      end,
    );
    for (const watch of watches) {
      if (!watch.isUpdating && this.isCurrent(watch, end)) continue;
      if (watch.through < end - FOLLOWED_EVENTS) await this.index.admit(waiter);
      await watch.updates.run(() => this.search(watch, end));
    }
    for (const watch of watches) this.record(watch);
  }

  /** Yields the events of a query that do not meet a rule, a page at a time, without a watch. */
  async *pages(rule: TagRule, query: Query, after: number, limit: number): AsyncGenerator<readonly UntaggedEvent[]> {
    const request = { query, tagName: rule.name, version: rule.version, limit, slices: this.slices };
    for (let afterCounter: number | undefined = after; afterCounter !== undefined;) {
      const page = await untaggedEvents(this.group, this.index, { afterCounter, ...request });
      yield page.events;
      afterCounter = page.nextAfter;
    }
  }

  /** The index does not list marks, so a replica would otherwise read every marked event again after a restart. */
  private record(watch: TagWatch): void {
    const { group } = this;
    const { rule, metThrough, migratedThrough, proposedThrough } = watch;
    if (metThrough < Math.max(migratedThrough, proposedThrough) + LIMITS.unrecordedTagEvents) return;
    if (group.role !== 'leader') return;
    // The search may have relied on a migration that has since started again.
    if (this.recorded.completeThrough(rule) < migratedThrough) return;
    const definition = this.recorded.metThrough(rule, metThrough);
    if (definition === undefined) return;
    watch.proposedThrough = metThrough;
    group.execute(definitionsCommand(group.self, [definition])).catch(ignoreFailure);
  }

  private isCurrent(watch: TagWatch, end: number): boolean {
    const hasLinks = watch.events.length === 0 || watch.linkIndex === this.index.links.lastIndex;
    return hasLinks && (watch.through >= end || watch.isFull);
  }

  private dropOutdated(watch: TagWatch): void {
    const { erasureIndex } = this.group.state.machine;
    const migratedThrough = this.recorded.completeThrough(watch.rule);
    // A migration starts again if the values of a tag have changed.
    const isRestarted = migratedThrough < watch.migratedThrough;
    if (isRestarted || erasureIndex !== watch.erasureIndex) {
      watch.through = isRestarted ? 0 : watch.metThrough;
      watch.events = [];
    }
    watch.migratedThrough = migratedThrough;
    watch.erasureIndex = erasureIndex;
    const start = Math.max(migratedThrough, firstOf(this.group).firstCounter - 1);
    watch.through = Math.max(watch.through, start);
    if (watch.events.length > 0) watch.events = watch.events.filter(({ id }) => id.counter > start);
  }

  /** Decodes each record once for all watches. Stops at the first record that is large or not cached. */
  private follow(watches: readonly TagWatch[], end: number): void {
    const { group } = this;
    for (let passed = Math.min(end, ...watches.map(({ through }) => through)); passed < end;) {
      const record = group.cachedRecordOf(counter(passed + 1));
      if (record?.kind !== 'events' || plainSizeOf(record) > LIMITS.matchedRecordBytes) return;
      const events = eventsIn(record);
      passed = record.firstCounter + record.eventCount - 1;
      for (const watch of watches) {
        if (watch.isFull || watch.through >= passed) continue;
        const unmet = events.filter((event) => event.id.counter > watch.through && watch.rule.isUnmetBy(event));
        watch.add(unmet, passed);
      }
    }
  }

  private async search(watch: TagWatch, end: number): Promise<void> {
    const { group, index, slices } = this;
    const { rule } = watch;
    const request = { query: rule, tagName: rule.name, version: rule.version, limit: LIMITS.watchedEvents, slices };
    watch.isUpdating = true;
    try {
      for (this.dropOutdated(watch); !this.isCurrent(watch, end); this.dropOutdated(watch)) {
        if (watch.through < end && !watch.isFull) {
          const page = await untaggedEvents(group, index, { afterCounter: watch.through, ...request });
          watch.add(page.events, page.nextAfter ?? Math.max(end, page.events.at(-1)?.id.counter ?? 0));
        }
        await this.applyLinks(watch);
      }
    } finally {
      watch.isUpdating = false;
    }
  }

  private async applyLinks(watch: TagWatch): Promise<void> {
    const { events, rule } = watch;
    const { lastIndex } = this.index.links;
    const first = events[0]?.id.counter ?? 1;
    const last = events.at(-1)?.id.counter ?? 0;
    const counters = new Set<number>(events.map(({ id }) => id.counter));
    const links = await this.index.links.between(first, last, this.slices, (each) => counters.has(each), true);
    const linked = events.map((event) => withLinkEntries(event, links.get(event.id.counter)));
    watch.events = linked.filter((event) => rule.isUnmetBy(event));
    watch.linkIndex = lastIndex;
  }
}

export function markedFieldsOf(body: BodyReader, position: number): MarkedFields {
  return {
    namespace: body.namespaceOf(position),
    type: body.typeOf(position),
    tags: body.tagsOf(position),
    marks: body.marksOf(position),
  };
}

function eventsIn(record: LogRecord): UntaggedEvent[] {
  const events: UntaggedEvent[] = [];
  for (const batch of batchesOf(record)) {
    const { baseCounter, actor, count, timestampMs } = batch.header;
    const body = count === 0 ? undefined : openStoredBatch(batch);
    for (let position = 0; body !== undefined && position < count; position++) {
      const id = { counter: counter(baseCounter + position), actor };
      events.push({ id, deliverAt: body.deliverAtOf(position, timestampMs), ...markedFieldsOf(body, position) });
    }
  }
  return events;
}
