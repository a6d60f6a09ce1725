import { Semaphore, type TimeSlices } from '../../async/index.ts';
import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { canonicalTags, type Event, type EventId, formatEventId, NO_TAGS, sizeOf } from '../../event/index.ts';
import { linkCommand } from '../../state-machines/stream/index.ts';
import { firstOf, lostEventError, type StreamGroup } from '../base/stream-group.ts';
import type { Eraser } from '../erasure/eraser.ts';
import { type EventIndex, encodeLinks, eventsAt, FORWARDABLE, type Links } from '../event-index/index.ts';

export interface TagAddition {
  readonly id: EventId;
  readonly tags: readonly string[];
}

export interface TagCounts {
  /** The events that gained a tag. */
  tagged: number;
  /** The events that were erased or have expired. */
  missing: number;
}

interface TaggerOptions {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly eraser: Pick<Eraser, 'exclusively'>;
  readonly slices: TimeSlices;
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
  async add(additions: readonly TagAddition[]): Promise<TagCounts> {
    if (this.queued > LIMITS.waitingLinks)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many calls are adding tags to this stream; try again');
    this.queued++;
    try {
      // An erasure must find the same tags when it selects events and when it searches for their copies.
      return await this.queue.run(() => this.options.eraser.exclusively(() => this.run(additions)));
    } finally {
      this.queued--;
    }
  }

  private async run(additions: readonly TagAddition[]): Promise<TagCounts> {
    const { group, index, slices } = this.options;
    await index.admit(FORWARDABLE);
    await group.confirmReadIndex();
    const wanted = this.byCounter(additions);
    const { firstCounter } = firstOf(group);
    const counters = [...wanted.keys()].filter((each) => each >= firstCounter).sort((left, right) => left - right);
    const counts = { tagged: 0, missing: wanted.size };
    let basis = group.state.machine.revisionIndex;
    const earlier = await index.links.between(counters[0] ?? 1, counters.at(-1) ?? 0, slices, (each) =>
      wanted.has(each),
    );
    let pending = new PendingLinks();
    const append = async (): Promise<void> => {
      const { links, newTags } = pending;
      // Queries wait until the links are indexed, so do not get ahead of the index.
      await index.query(basis, () => undefined);
      const payload = encodeLinks(links, group.state.machine.links);
      basis = (await group.execute(linkCommand(group.self, { basis, newTags, payload }))).index;
      counts.tagged += links.size;
      pending = new PendingLinks();
    };
    for await (const { events, readBytes } of eventsAt(group, counters, slices)) {
      for (const event of events) {
        const { id, tags } = wanted.get(event.id.counter) ?? { id: event.id, tags: NO_TAGS };
        if (id.actor !== event.id.actor) throw foreignId(id);
        pending.add(event, earlier.get(id.counter) ?? NO_TAGS, tags);
        if (pending.isFull) await append();
      }
      counts.missing -= events.length;
      if (pending.links.size > 0) pending.recordBytes += readBytes;
      if (pending.isFull) await append();
    }
    if (pending.links.size > 0) await append();
    return counts;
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
      wanted.set(id.counter, same === undefined ? addition : { id, tags: canonicalTags([...same.tags, ...tags]) });
      if (same !== undefined) requireRoom(id, wanted.get(id.counter)?.tags.length ?? 0);
    }
    return wanted;
  }
}

/** The content of the next link record. */
class PendingLinks {
  readonly links: Links = new Map();
  readonly newTags: string[] = [];
  recordBytes = 0;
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

  add(event: Event, earlier: readonly string[], wanted: readonly string[]): void {
    const { id, tags: own = NO_TAGS } = event;
    const fresh = canonicalTags(wanted.filter((tag) => !own.includes(tag) && !earlier.includes(tag)));
    if (fresh.length === 0) return;
    const added = earlier.length === 0 ? fresh : canonicalTags([...earlier, ...fresh]);
    requireRoom(id, own.length + added.length);
    this.links.set(id.counter, added);
    this.newTags.push(...fresh);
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
