import { Semaphore, type TimeSlices } from '../../async/index.ts';
import { FlotillaError, invalidArgument, LIMITS, type LogIndex } from '../../base/index.ts';
import { compileStoredFilter } from '../../codecs/index.ts';
import {
  canonicalTags,
  compileNamespaces,
  deliveredNamespace,
  dueNamespace,
  type Event,
  type EventId,
  exactNamespace,
  formatEventId,
  type MarkedFields,
  matchesItems,
  NO_TAGS,
  originalOf,
  sizeOf,
  unionOf,
} from '../../event/index.ts';
import { linkCommand, type PassedBy, type Passer } from '../../state-machines/stream/index.ts';
import { firstOf, lostEventError, type StreamGroup } from '../base/stream-group.ts';
import type { Consumers } from '../consumers/consumers.ts';
import type { Eraser } from '../erasure/eraser.ts';
import {
  type EventIndex,
  encodeLinks,
  eventsAt,
  FORWARDABLE,
  type Links,
  linkEntryOf,
  withLinkEntries,
} from '../event-index/index.ts';
import type { LinkTurns } from '../lookup/link-turns.ts';
import { scanLog } from '../lookup/log-scan.ts';
import { type MarkedEvent, withOwnMark } from '../lookup/untagged-search.ts';

export interface TagAddition {
  readonly id: EventId;
  readonly tags: readonly string[];
  readonly mark?: string | undefined;
}

/** Decides whether an event gets its addition, and whether that must discard snapshots and cached histories. */
export type Review = (event: MarkedEvent, tags: readonly string[]) => 'skip' | 'quiet' | 'revising';

export interface TagCounts {
  /** The events that gained a tag. */
  tagged: number;
  /** The events that were erased or have expired. */
  missing: number;
}

type Additions = ReadonlyMap<number, TagAddition>;

interface TaggerOptions {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly eraser: Pick<Eraser, 'exclusively'>;
  readonly slices: TimeSlices;
  readonly consumers: Pick<Consumers, 'reachOf'>;
  readonly turns: LinkTurns;
  readonly withoutReleases: <Result>(run: () => Promise<Result>) => Promise<Result>;
}

/** Adds tags to stored events on the stream's leader, one request at a time. */
export class Tagger {
  private readonly options: TaggerOptions;
  private readonly queue = new Semaphore(1);
  private queued = 0;

  constructor(options: TaggerOptions) {
    this.options = options;
  }

  /** The tags must be valid. After a rejection, some events may have been tagged. */
  async add(additions: readonly TagAddition[], review: Review = () => 'revising'): Promise<TagCounts> {
    if (this.queued > LIMITS.waitingLinks)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many calls are adding tags to this stream; try again');
    this.queued++;
    try {
      // An erasure must find the same tags when it selects events and when it searches for their copies.
      return await this.queue.run(() => this.options.eraser.exclusively(() => this.run(additions, review)));
    } finally {
      this.queued--;
    }
  }

  /** If one of these templates has an event, a record without links invalidates all snapshots and cached histories. */
  async reviseIfStored(templates: readonly string[]): Promise<void> {
    const { group, eraser } = this.options;
    if (templates.length === 0) return;
    const namespaces = unionOf(templates.map((template) => compileNamespaces({ templates: [template] })));
    for await (const { events } of scanLog(this.options, { namespaces }, [1, group.state.machine.lastCounter])) {
      if (events.length === 0) continue;
      await eraser.exclusively(() => this.append(new PendingLinks(), group.state.machine.revisionIndex));
      return;
    }
  }

  private async run(additions: readonly TagAddition[], review: Review): Promise<TagCounts> {
    const { group, index, withoutReleases } = this.options;
    await index.admit(FORWARDABLE);
    await group.confirmReadIndex();
    const wanted = this.byCounter(additions);
    if (group.state.machine.schedule === undefined) return await this.link(wanted, review);
    return await withoutReleases(async () => {
      // Consumer groups get the due copy of a scheduled event, and continue as soon as the original has its tags.
      await this.link(await this.dueCopiesOf(wanted, review), () => 'quiet');
      return await this.link(wanted, review);
    });
  }

  private async dueCopiesOf(wanted: Additions, review: Review): Promise<Additions> {
    const { group, slices } = this.options;
    const scheduled = new Map<number, Event>();
    const counters = [...wanted.keys()].sort((left, right) => left - right);
    for await (const { events } of eventsAt(group, counters, slices))
      for (const event of events.filter(({ deliverAt = 0, timestampMs }) => deliverAt > timestampMs))
        if (review(withOwnMark(event), NO_TAGS) !== 'skip') scheduled.set(event.id.counter, event);
    const copies = new Map<number, TagAddition>();
    const [first] = scheduled.keys();
    if (first === undefined) return copies;
    const names = new Set([...scheduled.values()].map(({ namespace }) => dueNamespace(namespace)));
    const filter = { namespaces: unionOf([...names].map(exactNamespace)) };
    for await (const { events } of scanLog(this.options, filter, [first, group.state.machine.lastCounter]))
      for (const copy of events) {
        const { counter } = originalOf(copy).id;
        if (scheduled.has(counter)) copies.set(copy.id.counter, { id: copy.id, tags: wanted.get(counter)?.tags ?? [] });
      }
    return copies;
  }

  private async link(wanted: Additions, review: Review): Promise<TagCounts> {
    const { group, index, slices } = this.options;
    const { firstCounter } = firstOf(group);
    const counters = [...wanted.keys()].filter((each) => each >= firstCounter).sort((left, right) => left - right);
    const counts = { tagged: 0, missing: wanted.size };
    let basis = group.state.machine.revisionIndex;
    const isWanted = (counter: number): boolean => wanted.has(counter);
    const earlier = await index.links.between(counters[0] ?? 1, counters.at(-1) ?? 0, slices, isWanted, true);
    let pending = new PendingLinks();
    const append = async (): Promise<void> => {
      basis = await this.append(pending, basis);
      counts.tagged += pending.links.size;
      pending = new PendingLinks();
    };
    for await (const { record, events, readBytes } of eventsAt(group, counters, slices)) {
      for (const event of events) {
        const { id, tags, mark }: TagAddition = wanted.get(event.id.counter) ?? { id: event.id, tags: NO_TAGS };
        if (id.actor !== event.id.actor) throw foreignId(id);
        const entries = earlier.get(id.counter) ?? NO_TAGS;
        const verdict = review(withLinkEntries(withOwnMark(event), entries), tags);
        if (verdict === 'skip') continue;
        const marked = mark === undefined ? tags : [...tags, linkEntryOf(mark)];
        pending.add(event, record.index, entries, marked, verdict === 'quiet');
        if (pending.isFull) await append();
      }
      counts.missing -= events.length;
      if (pending.links.size > 0) pending.recordBytes += readBytes;
      if (pending.isFull) await append();
    }
    if (pending.links.size > 0) await append();
    return counts;
  }

  private async append(pending: PendingLinks, basis: LogIndex): Promise<LogIndex> {
    const { group, index, turns } = this.options;
    // Queries wait until the links are indexed, so do not get ahead of the index.
    await index.query(basis, () => undefined);
    return await turns.link(async () => {
      const payload = encodeLinks(pending.links, group.state.machine.links, ...this.passersOf(pending));
      return (await group.execute(linkCommand(group.self, { basis, newTags: pending.newTags, payload }))).index;
    });
  }

  private passersOf({ gains, newTags, isQuiet }: PendingLinks): [PassedBy, Passer[]] {
    const { group, consumers } = this.options;
    const added = new Set(newTags);
    const passers = group.state.machine.groups.all().flatMap((state): Passer[] => {
      const { filter } = state.settings;
      if (![filter, ...(filter.anyOf ?? [])].some(({ tags }) => tags?.some((tag) => added.has(tag)))) return [];
      const { namespaces, items = [] } = compileStoredFilter(filter);
      const reach = consumers.reachOf(state);
      const last = gains.findLast(
        ({ counter, index, before, after }) =>
          (counter <= reach.counter || index <= reach.index) &&
          namespaces.matches(after.namespace) &&
          matchesItems(items, after) &&
          !matchesItems(items, before),
      );
      // A repair stays quiet for the events before a consumer group's start, which were never its jobs.
      return last && !(isQuiet && last.counter <= (state.start ?? 0)) ? [[state.generation, last.counter]] : [];
    });
    return [passers.length > 0 ? 'listed' : isQuiet ? 'nobody' : 'readers', passers];
  }

  private byCounter(additions: readonly TagAddition[]): Map<number, TagAddition> {
    const { group } = this.options;
    const wanted = new Map<number, TagAddition>();
    for (const addition of additions) {
      const { id, tags } = addition;
      const same = wanted.get(id.counter);
      const lost = lostEventError(group, id, 'events');
      if (lost !== undefined) throw lost;
      if (id.counter >= group.state.machine.nextCounter || (same && same.id.actor !== id.actor)) throw foreignId(id);
      wanted.set(
        id.counter,
        same === undefined ? addition : { ...addition, tags: canonicalTags([...same.tags, ...tags]) },
      );
      if (same !== undefined) requireRoom(id, wanted.get(id.counter)?.tags.length ?? 0);
    }
    return wanted;
  }
}

interface Gain {
  readonly counter: number;
  readonly index: number;
  readonly before: MarkedFields;
  readonly after: MarkedFields;
}

/** The content of the next link record. */
class PendingLinks {
  readonly links: Links = new Map();
  readonly newTags: string[] = [];
  readonly gains: Gain[] = [];
  recordBytes = 0;
  isQuiet = false;
  private eventBytes = 0;
  private tagLength = 0;

  get isFull(): boolean {
    const { tagLength, eventBytes, recordBytes } = this;
    return (
      tagLength >= LIMITS.linkTagLength ||
      eventBytes >= LIMITS.linkedEventBytes ||
      recordBytes >= LIMITS.linkedRecordBytes
    );
  }

  add(event: Event, index: number, earlier: readonly string[], wanted: readonly string[], isQuiet: boolean): void {
    const { id, tags: own = NO_TAGS } = event;
    const fresh = canonicalTags(wanted.filter((tag) => !own.includes(tag) && !earlier.includes(tag)));
    if (fresh.length === 0) return;
    const added = earlier.length === 0 ? fresh : canonicalTags([...earlier, ...fresh]);
    // Marks count too, which limits their number.
    requireRoom(id, own.length + added.length);
    this.isQuiet = isQuiet && (this.isQuiet || this.links.size === 0);
    this.links.set(id.counter, added);
    this.newTags.push(...fresh);
    const fields = { namespace: deliveredNamespace(event.namespace), type: event.type };
    const before = { tags: [...own, ...earlier], ...fields };
    this.gains.push({ counter: id.counter, index, before, after: { tags: [...own, ...added], ...fields } });
    this.eventBytes += sizeOf(event);
    for (const { length } of added) this.tagLength += length + 1;
  }
}

function requireRoom(id: EventId, tags: number): void {
  if (tags > LIMITS.tags)
    throw invalidArgument(
      `event ${formatEventId(id)} would have ${tags} tags, which exceeds the limit of ${LIMITS.tags}`,
    );
}

function foreignId(id: EventId): FlotillaError {
  return new FlotillaError(
    'POSITION_MISMATCH',
    `events: the stream has no event ${formatEventId(id)}; is it the id of another stream?`,
  );
}
