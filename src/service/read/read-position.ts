import { type Counter, counter, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import { type Event, type EventId, formatEventId } from '../../event/index.js';
import { type LocatedEvent, retryIfOvertaken, type Stream, type TimeSlices, UNSLICED } from '../../stream/index.js';

/** Where a read begins. */
export interface ReadPosition {
  /** The record to begin with. */
  readonly index: LogIndex;
  /** Events up to this counter are passed over. */
  readonly afterCounter: Counter;
}

/** Up to where a read goes, and whether a majority confirmed that nothing acknowledged before stands behind it. */
export interface CommittedEnd {
  readonly index: LogIndex;
  readonly confirmed: boolean;
}

/** The end of the stream, confirmed where that can be had. Throws only what is not for want of a leader. */
export async function committedEnd(stream: {
  readonly group: Pick<Stream['group'], 'confirmReadIndex' | 'commitIndex'>;
}): Promise<CommittedEnd> {
  try {
    return { index: await stream.group.confirmReadIndex(), confirmed: true };
  } catch (error) {
    if (!(error instanceof FlotillaError) || error.code !== 'NO_LEADER') throw error;
    return { index: stream.group.commitIndex, confirmed: false };
  }
}

/** The counter of the last event at or before a committed index; 0 where there is none. */
export async function lastCounterAt(stream: Stream, index: LogIndex): Promise<Counter> {
  if (index === stream.group.begin.index) return counter(stream.group.begin.nextCounter - 1);
  if (index === stream.state.appliedIndex) return counter(stream.state.nextCounter - 1);
  if (index === stream.group.tail.index) return counter(stream.group.tail.nextCounter - 1);
  const [record] = await stream.group.read(index, index, LIMITS.readChunkBytes);
  return counter(record === undefined ? 0 : record.firstCounter + record.eventCount - 1);
}

/** An event that a read begins or ends with, or right beside. */
export interface EventBound {
  readonly id: EventId;
  /** Whether it is one of those to read. */
  readonly included: boolean;
  /** The field that it came in. */
  readonly field: string;
}

/**
 * The place after an event, or before it where it is included. The event must be one of this stream: a position of
 * another history would silently skip or repeat events.
 */
export function startPosition(stream: Stream, bound: EventBound): Promise<ReadPosition> {
  const { id, included, field } = bound;
  return retryIfOvertaken(stream.group, async () => {
    const first = firstPosition(stream);
    // The last event that was given up: its actor is not known any more, and nothing after it is missing.
    if (!included && id.counter === first.afterCounter) return first;
    if (id.counter <= first.afterCounter)
      throw await removed(stream, `${field}: the event ${included ? '' : 'after '}${formatEventId(id)}`);
    const { index } = await requireEvent(stream, bound);
    return { index, afterCounter: counter(included ? id.counter - 1 : id.counter) };
  });
}

/** The last record that a read which ends with this bound looks at, and the counter that it stays below. */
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
  turns: TimeSlices = UNSLICED,
): Promise<Event> {
  const found = await retryIfOvertaken(stream.group, () => stream.events.get(id.counter, turns));
  if (found?.id.actor === id.actor) return found;
  if (id.counter < stream.first.firstCounter) throw await removed(stream, `${field}: ${formatEventId(id)}`);
  throw noSuchEvent(id, field);
}

export function noSuchEvent(id: EventId, field: string): FlotillaError {
  return new FlotillaError('NOT_FOUND', `${field}: the stream has no event ${formatEventId(id)}`);
}

/**
 * That there is no such event is final, so it is said only where a majority has confirmed that this node is not behind.
 */
async function requireEvent(stream: Stream, bound: EventBound): Promise<LocatedEvent> {
  const { id, field } = bound;
  let found = await find(stream, id, field);
  if (found === undefined) {
    await confirmEnd(stream, bound);
    found = await find(stream, id, field);
  }
  // Which actor has that counter is not told: the caller may not be one that may see the event.
  if (found?.id.actor === id.actor) return found;
  throw new FlotillaError(
    'POSITION_MISMATCH',
    `${field}: the stream has no event ${formatEventId(id)}; is it the id of another stream?`,
  );
}

/** The event with that counter, of whichever actor; undefined where there is none yet. Throws where it is removed. */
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

/** Where the stream begins: what is older is not delivered, also where its segment still stands. */
export function firstPosition({ first }: Stream): ReadPosition {
  const { index, firstCounter } = first;
  return { index: logIndex(index + 1), afterCounter: counter(firstCounter - 1) };
}

/**
 * Where a reader goes on that has had all before record `next`, and wants what is behind `afterCounter`. Throws
 * POSITION_REMOVED where the begin of the stream has overtaken it: skipping what was removed would leave a hole that no
 * reader tells of.
 */
export async function keptFrom(stream: Stream, next: LogIndex, afterCounter: number): Promise<LogIndex> {
  const { first } = stream;
  if (next > first.index + 1 || next > stream.group.commitIndex || afterCounter + 1 >= first.firstCounter)
    return logIndex(Math.max(next, first.index + 1));
  const [record] = next > stream.group.begin.index ? await stream.group.read(next, next, 1) : [];
  if ((record?.firstCounter ?? 0) < first.firstCounter) throw await removed(stream, 'the next event');
  // What is left of the records before the begin holds no events.
  return logIndex(Math.max(next, first.index + 1));
}

/** `what` lies before the stream's begin. */
export async function removed(stream: Stream, what: string): Promise<FlotillaError> {
  const first = await retryIfOvertaken(stream.group, () => stream.events.locate(stream.first.firstCounter));
  const there =
    first === undefined ? 'the stream is now empty' : `the first retained event is ${formatEventId(first.id)}`;
  return new FlotillaError('POSITION_REMOVED', `${what} is no longer retained: ${there}`);
}
