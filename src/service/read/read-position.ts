import type { TimeSlices } from '../../async/index.ts';
import {
  type Counter,
  counter,
  FlotillaError,
  ignoreFailure,
  LIMITS,
  type LogIndex,
  logIndex,
} from '../../base/index.ts';
import { type Event, type EventId, formatEventId } from '../../event/index.ts';
import { type LocatedEvent, lostEventError, retryIfOvertaken, type Stream, UNSLICED } from '../../stream/index.ts';

/** The start position of a read. */
export interface ReadPosition {
  /** The first record to read. */
  readonly index: LogIndex;
  /** Events up to and including this counter are skipped. */
  readonly afterCounter: Counter;
}

/** The last index that a read covers, and whether a majority confirmed that it includes all acknowledged writes. */
export interface CommittedEnd {
  readonly index: LogIndex;
  readonly confirmed: boolean;
}

/** Returns the stream's commit index, confirmed by a majority, or the local one after NO_LEADER. */
export function committedEnd({
  group,
}: {
  readonly group: Pick<Stream['group'], 'confirmReadIndex' | 'commitIndex'>;
}): Promise<CommittedEnd> {
  const fallBack = (error: unknown): CommittedEnd => {
    if (!(error instanceof FlotillaError) || error.code !== 'NO_LEADER') throw error;
    return { index: group.commitIndex, confirmed: false };
  };
  return group.confirmReadIndex().then((index) => ({ index, confirmed: true }), fallBack);
}

/**
 * Waits until this replica has applied what its leader has committed. The leader asks no majority, unless it lacks
 * `minCounter`, so it misses recent writes if it has just been replaced.
 */
export async function catchUpWithLeader({ group }: Stream, minCounter = 0): Promise<void> {
  const { isEstablishedLeader, commitIndex, state } = group;
  if (isEstablishedLeader && state.appliedIndex < commitIndex) await state.reached(commitIndex);
  if (!isEstablishedLeader || state.machine.lastCounter < minCounter) await group.confirmReadIndex();
}

/**
 * Returns the counter of the last event at or before a committed index, or 0 if there is none. On a replica that has
 * not applied an ancestry record yet, it can be the end of that record's gap.
 */
export async function lastCounterAt(stream: Stream, index: LogIndex): Promise<Counter> {
  const { ancestry } = stream.state;
  if (index === stream.group.begin.index) return ancestry.lastThrough(stream.group.begin.nextCounter - 1);
  if (index === stream.state.appliedIndex) return stream.state.lastCounter;
  if (index === stream.group.tail.index) return ancestry.lastThrough(stream.group.tail.nextCounter - 1);
  const [record] = await stream.group.read(index, index, LIMITS.readChunkBytes);
  return ancestry.lastThrough(record === undefined ? 0 : record.firstCounter + record.eventCount - 1);
}

/** Waits until this replica knows that an event counter is committed. Rejects like `CommitWaiters.reached`. */
export async function untilCommitted(stream: Stream, sought: number, signal: AbortSignal): Promise<void> {
  const { group } = stream;
  let timer: NodeJS.Timeout | undefined;
  try {
    for (let index = group.commitIndex; (await lastCounterAt(stream, index)) < sought; index = group.commitIndex) {
      // Under load, the next append from the leader carries the commit index. If none arrives soon, asking for it is
      // faster than waiting for the leader's commit notice.
      timer ??= setTimeout(() => group.confirmReadIndex().catch(ignoreFailure), LIMITS.commitRequestMs);
      await stream.commitWaiters.reached(logIndex(index + 1), signal);
    }
  } finally {
    clearTimeout(timer);
  }
}

/** An inclusive or exclusive boundary of a read, given as an event id. */
export interface EventBound {
  readonly id: EventId;
  /** Whether the read includes the event itself. */
  readonly included: boolean;
  /** The name of the request field, for error messages. */
  readonly field: string;
}

/**
 * Returns the position after an event, or before it if the bound is inclusive. The event must belong to this stream,
 * because a position from another history would silently skip or repeat events.
 */
export function startPosition(stream: Stream, bound: EventBound): Promise<ReadPosition> {
  const { id, included, field } = bound;
  return retryIfOvertaken(stream.group, async () => {
    refuseLost(stream, id, field);
    const first = firstPosition(stream);
    // Accept the last removed event. Its actor can no longer be verified, but every later event is retained.
    if (!included && id.counter === first.afterCounter) return first;
    if (id.counter <= first.afterCounter)
      throw await removed(stream, `${field}: the event ${included ? '' : 'after '}${formatEventId(id)}`);
    const { index } = await requireEvent(stream, bound);
    return { index, afterCounter: counter(included ? id.counter - 1 : id.counter) };
  });
}

/** Returns the last record that a read ending at this bound scans, and its exclusive counter limit. */
export async function endPosition(
  stream: Stream,
  bound: EventBound,
): Promise<{ index: LogIndex; beforeCounter: number }> {
  const { index } = await requireEvent(stream, bound);
  return { index, beforeCounter: bound.included ? bound.id.counter + 1 : bound.id.counter };
}

/** The committed event with this id. `field` names the argument in errors. */
export async function eventAt(
  stream: Stream,
  id: EventId,
  field: string,
  slices: TimeSlices = UNSLICED,
): Promise<Event> {
  const found = await retryIfOvertaken(stream.group, () => stream.events.get(id.counter, slices));
  if (found?.id.actor === id.actor) return found;
  refuseLost(stream, id, field);
  if (id.counter < stream.first.firstCounter) throw await removed(stream, `${field}: ${formatEventId(id)}`);
  throw noSuchEvent(id, field);
}

export function refuseLost({ group }: Stream, id: EventId, field: string): void {
  const error = lostEventError(group, id, field);
  if (error !== undefined) throw error;
}

export function noSuchEvent(id: EventId, field: string): FlotillaError {
  return new FlotillaError('NOT_FOUND', `${field}: the stream has no event ${formatEventId(id)}`);
}

/**
 * Locates the event or throws POSITION_MISMATCH. Clients do not retry that error, so a missing event is reported only
 * after a majority confirms that this replica is current.
 */
async function requireEvent(stream: Stream, bound: EventBound): Promise<LocatedEvent> {
  const { id, field } = bound;
  refuseLost(stream, id, field);
  let found = await find(stream, id, field);
  if (found === undefined) {
    await confirmEnd(stream, bound);
    found = await find(stream, id, field);
  }
  // Do not reveal which actor has that counter, because the caller may not be allowed to see the event.
  if (found?.id.actor === id.actor) return found;
  throw new FlotillaError(
    'POSITION_MISMATCH',
    `${field}: the stream has no event ${formatEventId(id)}; is it the id of another stream?`,
  );
}

/**
 * Locates the event by counter, ignoring the actor. Returns undefined if it does not exist yet, and throws if it was
 * removed.
 */
async function find(stream: Stream, id: EventId, field: string): Promise<LocatedEvent | undefined> {
  const found = await retryIfOvertaken(stream.group, () => stream.events.locate(id.counter));
  if (found !== undefined || id.counter > firstPosition(stream).afterCounter) return found;
  throw await removed(stream, `${field}: ${formatEventId(id)}`);
}

async function confirmEnd(stream: Stream, { id, field }: EventBound): Promise<void> {
  try {
    await stream.group.confirmReadIndex();
  } catch (cause) {
    if (!(cause instanceof FlotillaError) || cause.code !== 'NO_LEADER') throw cause;
    throw new FlotillaError(
      'NO_LEADER',
      `${field}: this node does not have event ${formatEventId(id)} yet and is waiting for a majority ` +
        'to confirm the end of the stream; try again',
      { cause },
    );
  }
}

/** Returns the first retained position. Older events are not served, even if their segment still exists. */
export function firstPosition({ first }: Stream): ReadPosition {
  const { index, firstCounter } = first;
  return { index: logIndex(index + 1), afterCounter: counter(firstCounter - 1) };
}

/**
 * Returns the index at which a reader resumes, given its next record and the counter after which it wants events.
 * Throws POSITION_REMOVED if retention has overtaken the reader, because skipping the removed events would leave a
 * silent gap.
 */
export async function keptFrom(stream: Stream, next: LogIndex, afterCounter: number): Promise<LogIndex> {
  const { first } = stream;
  if (next > first.index + 1 || next > stream.group.commitIndex || afterCounter + 1 >= first.firstCounter)
    return logIndex(Math.max(next, first.index + 1));
  const [record] = next > stream.group.begin.index ? await stream.group.read(next, next, 1) : [];
  if ((record?.firstCounter ?? 0) < first.firstCounter) throw await removed(stream, 'the next event');
  // The unread records before the start of the stream contain no events.
  return logIndex(Math.max(next, first.index + 1));
}

/** Builds the POSITION_REMOVED error. `what` describes the position that is no longer retained. */
export async function removed(stream: Stream, what: string): Promise<FlotillaError> {
  const first = await retryIfOvertaken(stream.group, () =>
    stream.events.locate(stream.state.ancestry.firstFrom(stream.first.firstCounter)),
  );
  const there =
    first === undefined ? 'the stream is now empty' : `the first retained event is ${formatEventId(first.id)}`;
  return new FlotillaError('POSITION_REMOVED', `${what} is no longer retained: ${there}`);
}
