import {
  type ActorId,
  advanced,
  type Counter,
  counter,
  FlotillaError,
  LIMITS,
  type LogIndex,
  logIndex,
  type Work,
} from '../base/index.js';
import { type AppendCondition, type EventId, formatEventId, type LastEvent } from '../event/index.js';
import { type Guard, later, type NewestEvent, RecentEvents, UnplacedEvents } from '../machine/stream/index.js';
import {
  type BodyReader,
  batchesOf,
  type LogRecord,
  lastEventsOf,
  openBody,
  openingBody,
  openingStoredBatch,
  type PackedBody,
} from '../wire/index.js';
import { GlobReads } from './glob-reads.js';
import type { LogMatches, NamedEvent, StreamLog } from './ports.js';
import { inTurns, type ReadTurns } from './read-turns.js';
import { firstOf, indexKeptFrom, notOvertaken, type StreamGroup } from './stream-group.js';

/** Where no conditions were met for so many records, those who append do without the trouble. */
const UNUSED_RECORDS = 65_536;

/** A batch that is no larger is looked into at once, which takes some milliseconds at most. */
const SMALL_BATCH = { events: 2048, bytes: 512 * 1024 };

export interface ConditionLookupOptions {
  readonly group: StreamGroup;
  readonly stored: Pick<StreamLog, 'indexedThrough' | 'newest' | 'search'>;
  readonly turns: ReadTurns;
}

/**
 * Holds conditions against what has taken effect of a stream. The newest events of the log's end are in memory, from
 * the first use of conditions on; those before it are in the namespace indexes of the sealed segments.
 */
export class ConditionLookup {
  private readonly options: ConditionLookupOptions;
  private readonly turns: ReadTurns;
  private readonly recent = new RecentEvents();
  /** The records behind this one are in `recent` … */
  private begin: LogIndex = logIndex(0);
  /** … up to this one. */
  private end: LogIndex = logIndex(0);
  private reading: Promise<void> | undefined;
  private lookedAt = Number.NEGATIVE_INFINITY;

  constructor(options: ConditionLookupOptions) {
    this.options = options;
    this.turns = options.turns;
  }

  /** Whether there was one lately: those who append without any have to say what they append then. */
  private get areInUse(): boolean {
    return this.options.group.state.appliedIndex < this.lookedAt + UNUSED_RECORDS;
  }

  /** Whether a batch is one for {@link lastEventsInTurns}. */
  takesTurns(body: PackedBody): boolean {
    return !isSmall(body) && this.areInUse && this.options.group.role === 'leader';
  }

  /** What later conditions need to know of a small batch; undefined for a large one, and where none are in use. */
  lastEventsAtOnce(body: PackedBody): readonly LastEvent[] | undefined {
    if (!this.areInUse || !isSmall(body)) return undefined;
    return body.count === 0 ? [] : [...lastEventsOf(openBody(body.body))].flat();
  }

  /** The same of a large batch. */
  async lastEventsInTurns({ body }: PackedBody): Promise<UnplacedEvents> {
    return await inTurns(this.turns, sortingIn(body));
  }

  /**
   * What the leader's decision about an append builds on; `before`: what was found the last time. Another node passes
   * the append on, and looks at nothing.
   */
  look(conditions: readonly AppendCondition[], before?: Guard): Promise<Guard> {
    return notOvertaken(this.options.group, () => this.search(conditions, before));
  }

  private async search(conditions: readonly AppendCondition[], before?: Guard): Promise<Guard> {
    const { role, state } = this.options.group;
    if (role !== 'leader') return { conditions, through: logIndex(0) };
    this.lookedAt = state.appliedIndex;
    await this.readThrough(state.appliedIndex);
    let refusal = await this.refusalOf(conditions);
    if (refusal !== undefined) {
      // Others may have replaced this leader, and have acknowledged what it lacks.
      await this.options.group.confirmReadIndex();
      if (this.options.group.role !== 'leader') return { conditions, through: logIndex(0) };
      refusal = await this.refusalOf(conditions);
    }
    const through = this.end;
    if (refusal !== undefined) return { conditions, through, refusal };
    const brokenBy = later(await this.newestBreaking(conditions, before?.through ?? logIndex(0)), before?.brokenBy);
    // Retention may have taken, meanwhile, the very event that breaks a condition. The next search refuses that one.
    if (conditions.some(({ terms }) => this.isRemoved(terms.after))) return await this.search(conditions, before);
    // A removed event breaks nothing. It is the newest that would, so all others are removed, too.
    const isKept = brokenBy !== undefined && brokenBy.counter >= firstOf(this.options.group).firstCounter;
    return { conditions, through, brokenBy: isKept ? brokenBy : undefined };
  }

  /** The newest event that breaks one of the conditions. The records up to `seen` were searched before. */
  private async newestBreaking(
    conditions: readonly AppendCondition[],
    seen: LogIndex,
  ): Promise<NewestEvent | undefined> {
    const { begin } = this;
    let newest = await inTurns(this.turns, this.recent.breaking(conditions, seen));
    // What the indexes hold is older.
    if (newest === undefined && begin > seen)
      for (const condition of conditions) newest = later(newest, await this.newestSealed(condition, begin));
    return newest;
  }

  /** Whether retention has taken an event behind `after`. */
  private isRemoved(after: EventId | undefined): boolean {
    return after !== undefined && after.counter + 1 < firstOf(this.options.group).firstCounter;
  }

  private async refusalOf(conditions: readonly AppendCondition[]): Promise<FlotillaError | undefined> {
    const { group } = this.options;
    // All that was ever acknowledged stands in the log of a leader that is still one, also where it has no effect yet.
    const { nextCounter } = group.tail;
    for (const [at, { terms }] of conditions.entries()) {
      const { after } = terms;
      if (after === undefined) continue;
      const which = `conditions[${at}].after: event ${formatEventId(after)}`;
      if (this.isRemoved(after))
        return new FlotillaError('POSITION_REMOVED', `${which} was removed, and so may be what came behind it`);
      if (after.counter >= nextCounter)
        return new FlotillaError('POSITION_MISMATCH', `${which} lies past the end of the stream`);
      const actor = after.counter < firstOf(group).firstCounter ? undefined : await this.actorOf(after.counter);
      if (actor !== undefined && actor !== after.actor)
        return new FlotillaError('POSITION_MISMATCH', `${which} is none of this stream; is it of another one?`);
    }
    return undefined;
  }

  /** Undefined where the event has not taken effect. */
  private async actorOf(sought: Counter): Promise<ActorId | undefined> {
    const { group } = this.options;
    const index = await group.indexOfCounter(sought);
    if (index === undefined || index > group.state.appliedIndex) return undefined;
    const [record] = await group.read(index, index, 1);
    const batches = record === undefined ? [] : batchesOf(record);
    return batches.find(({ header }) => sought < header.baseCounter + header.count)?.header.actor;
  }

  /** All searches share one read. */
  private async readThrough(index: LogIndex): Promise<void> {
    while (this.end < index) {
      this.reading ??= this.readOn().finally(() => {
        this.reading = undefined;
      });
      await this.reading;
    }
  }

  /** Takes in what has taken effect since, some of it. */
  private async readOn(): Promise<void> {
    const { group, stored } = this.options;
    try {
      const { appliedIndex } = group.state;
      const indexed = stored.indexedThrough(appliedIndex);
      const begin = logIndex(Math.max(indexed, group.begin.index));
      if (this.end <= begin) {
        this.recent.clear();
        this.begin = begin;
        this.end = begin;
      }
      if (this.end < appliedIndex) {
        const from = logIndex(this.end + 1);
        const records = await group.read(from, appliedIndex, LIMITS.readChunkBytes);
        await inTurns(this.turns, this.adding(records));
        this.end = advanced(this.end, logIndex(this.end + records.length), 'reading for conditions');
      }
      this.begin = this.recent.forget(indexed) ?? this.begin;
    } catch (error) {
      // Retention has overtaken it: it begins anew behind that.
      if (!(error instanceof FlotillaError && error.code === 'POSITION_REMOVED')) throw error;
    }
  }

  private *adding(records: readonly LogRecord[]): Work<void> {
    for (const record of records) {
      if (record.kind !== 'events') continue;
      for (const batch of batchesOf(record)) {
        const { baseCounter, actor } = batch.header;
        for (const events of lastEventsOf(yield* openingStoredBatch(batch))) {
          this.recent.add(events, { index: record.index, baseCounter, actor });
          yield;
        }
      }
    }
  }

  private async newestSealed(condition: AppendCondition, begin: LogIndex): Promise<NewestEvent | undefined> {
    const { group, stored } = this.options;
    // What retention took is not there any more, though its segment may be.
    const afterCounter = Math.max(condition.afterCounter, firstOf(group).firstCounter - 1);
    let newest = await stored.newest(condition.namespaces, afterCounter, begin, this.turns);
    // The indexes know nothing of types.
    if (newest !== undefined && condition.types.length > 0) newest = await this.newestTyped(condition, afterCounter);
    return newest && { namespace: newest.namespace, ...newest.id, index: begin };
  }

  /** Reads the events that the indexes name, up to the end of what has taken effect. */
  private async newestTyped(condition: AppendCondition, afterCounter: number): Promise<NamedEvent | undefined> {
    const { group, stored } = this.options;
    const matching = new GlobReads(group, stored.search(condition.namespaces, this.turns));
    const { appliedIndex } = group.state;
    let newest: NamedEvent | undefined;
    const first = await indexKeptFrom(group, afterCounter + 1);
    for (let next = first ?? logIndex(appliedIndex + 1); next <= appliedIndex; ) {
      const found = await matching.next(next, appliedIndex);
      for (const event of await inTurns(this.turns, lastOf(found, condition)))
        if (event.id.counter > (newest?.id.counter ?? afterCounter)) newest = event;
      next = advanced(next, logIndex(found.through + 1), 'looking for types');
    }
    return newest;
  }
}

function isSmall({ count, body }: PackedBody): boolean {
  return count <= SMALL_BATCH.events && body.byteLength <= SMALL_BATCH.bytes;
}

function* sortingIn(body: Uint8Array): Work<UnplacedEvents> {
  const events = new UnplacedEvents();
  for (const slice of lastEventsOf(yield* openingBody(body))) {
    events.add(slice);
    yield;
  }
  return events;
}

/** Of each batch the last event of each namespace and type that a condition names. */
function* lastOf(found: LogMatches, { namespaces, types }: AppendCondition): Work<NamedEvent[]> {
  const events: NamedEvent[] = [];
  const take = function* (body: BodyReader, idOf: (position: number) => EventId): Work<void> {
    for (const slice of lastEventsOf(body))
      for (const { namespace, type, position } of slice) {
        if (types.includes(type) && namespaces.matches(namespace)) events.push({ namespace, id: idOf(position) });
        yield;
      }
  };
  if (found.kind === 'events') {
    for (const pack of found.gathered) {
      yield* take(pack.body, (position) => pack.idOf(position));
    }
    return events;
  }
  for (const record of found.records) {
    if (record.kind !== 'events') continue;
    for (const batch of batchesOf(record)) {
      const { baseCounter, actor } = batch.header;
      const body = yield* openingStoredBatch(batch);
      yield* take(body, (position) => ({ counter: counter(baseCounter + position), actor }));
    }
  }
  return events;
}
