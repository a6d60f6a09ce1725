import { consecutive, counter, FlotillaError, finish, messageOf, type Work } from '../../base/index.js';
import { DEAD_LETTERS_FLAG, type Event, type StoredBatch } from '../../event/index.js';
import type { Filter } from '../filter/filter.js';
import { type BodyReader, openingBody } from './batch-body.js';

/** The last time that a Date can show. */
export const LATEST_TIMESTAMP_MS = 8.64e15;

/** Which events of a batch a reader gets: positions count from 0, ascending. */
export type Selection = 'all' | 'none' | readonly number[];

/** Opens the body of a stored batch. Throws DATA_LOSS where the batch isn't what a leader stamped. */
export function openStoredBatch(batch: StoredBatch): BodyReader {
  return finish(openingStoredBatch(batch));
}

/** {@link openStoredBatch}, with places to interrupt it. */
export function* openingStoredBatch(batch: StoredBatch): Work<BodyReader> {
  const { flags, count, timestampMs } = batch.header;
  if (flags !== 0 && flags !== DEAD_LETTERS_FLAG)
    throw new FlotillaError(
      'FOREIGN_NODE',
      `a batch has flags ${flags}, which this version does not know: use a newer Flotilla`,
    );
  let reader: BodyReader;
  try {
    reader = yield* openingBody(batch.body);
  } catch (error) {
    throw damaged(batch, messageOf(error), error);
  }
  if (reader.count !== count)
    throw damaged(batch, `its header specifies ${count} events, but its body has ${reader.count}`);
  if (timestampMs > LATEST_TIMESTAMP_MS) throw damaged(batch, `its time is ${timestampMs}`);
  return reader;
}

function damaged({ header }: StoredBatch, why: string, cause?: unknown): FlotillaError {
  return new FlotillaError('DATA_LOSS', `the batch at counter ${header.baseCounter} is corrupt: ${why}`, { cause });
}

/**
 * Which events of a batch come after `afterCounter`, before `beforeCounter`, and are what `filter` selects. It is asked
 * once per distinct namespace, and then about each event, where it has more to ask.
 */
export function selectEvents(
  batch: StoredBatch,
  filter: Filter,
  afterCounter: number,
  beforeCounter = Number.POSITIVE_INFINITY,
): Selection {
  return finish(selectingEvents(batch, filter, afterCounter, beforeCounter));
}

/** So many names are matched without an interruption: the longest against the worst pattern take some milliseconds. */
const NAMES_AT_ONCE = 16;
/** So many events are looked into without an interruption. */
const EVENTS_AT_ONCE = 64;

/**
 * {@link selectEvents}, with places to interrupt it: there may be as many long namespaces as events. `opened`: the
 * batch's body, where the caller has it.
 */
export function* selectingEvents(
  batch: StoredBatch,
  filter: Filter,
  afterCounter: number,
  beforeCounter: number,
  opened?: BodyReader,
): Work<Selection> {
  const { baseCounter, count } = batch.header;
  const { namespaces, condition } = filter;
  const first = Math.max(0, afterCounter - baseCounter + 1);
  const end = Math.min(count, beforeCounter - baseCounter);
  if (first >= end) return 'none';
  const reader = opened ?? (yield* openingStoredBatch(batch));
  const wanted: boolean[] = [];
  for (const name of reader.namespaces) {
    wanted.push(namespaces.matches(name));
    if (wanted.length % NAMES_AT_ONCE === 0) yield;
  }
  if (!wanted.includes(true)) return 'none';
  if (condition === undefined && first === 0 && end === count && !wanted.includes(false)) return 'all';
  const positions: number[] = [];
  for (let position = first; position < end; position++) {
    if (wanted[reader.namespaceIndexOf(position)] !== true) continue;
    if (condition === undefined) positions.push(position);
    else {
      if (yield* condition(eventIn(batch, reader, position))) positions.push(position);
      if (position % EVENTS_AT_ONCE === 0) yield;
    }
  }
  if (positions.length === count) return 'all';
  return positions.length === 0 ? 'none' : positions;
}

/** Decodes a stored batch, or what was selected of it. Data are views of the batch's bytes. */
export function eventsOf(batch: StoredBatch, selection: Selection = 'all'): Event[] {
  if (selection === 'none') return [];
  const reader = openStoredBatch(batch);
  return [...eventsIn(batch, reader, positionsOf(selection, reader.count))];
}

/** What was selected of a batch of `count` events. */
export function positionsOf(selection: Selection, count: number): readonly number[] {
  if (selection === 'none') return [];
  return selection === 'all' ? consecutive(0, count) : selection;
}

/** The events at these positions of an opened batch, each decoded when it is asked for. */
export function* eventsIn(batch: StoredBatch, reader: BodyReader, positions: readonly number[]): Iterable<Event> {
  for (const position of positions) yield eventIn(batch, reader, position);
}

/** One event of an opened batch. */
export function eventIn({ header }: StoredBatch, reader: BodyReader, position: number): Event {
  const id = { counter: counter(header.baseCounter + position), actor: header.actor };
  return reader.eventAt(position, id, header.timestampMs);
}
