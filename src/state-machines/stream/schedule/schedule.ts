import { FlotillaError, type LogIndex } from '../../../base/index.ts';
import { SCHEDULE_FLAG, type ScheduleKey, scheduledIn, schedulePartsIn } from '../../../event/index.ts';
import { decodeContent, encodeContent } from '../../content.ts';
import type { CommittedRecord, Decision } from '../../state-machine.ts';

/** Later than every delivery time. JSON has no Infinity. */
export const NEVER_MS = Number.MAX_SAFE_INTEGER;
export const END_OF_SCHEDULE: ScheduleKey = [NEVER_MS, 0];

/** A summary of a stream's schedule, of constant size. The pending events themselves are only in the log. */
export interface ScheduleState {
  readonly pending: number;
  /** The number of events that retention removed while they were pending. Only 0.2.0 did that. */
  readonly removed: number;
  /** No pending event has a lower schedule key (delivery time and counter) than this. */
  readonly next: ScheduleKey;
  /**
   * `addedMs` is the earliest delivery time among the events scheduled since due events were last released.
   * `addedIndex` is the last record that scheduled an event.
   */
  readonly addedMs: number;
  readonly addedIndex: number;
  /** The index of the last record that took events off the schedule. */
  readonly updatedIndex: number;
  /** The due copies from this counter on have their original as their parent. */
  readonly linkedFrom?: number;
}

/**
 * Takes events off the schedule, because they are released (due for delivery) or cancelled. A release has `next`, and
 * is stored in the same record as the copies of the due events.
 */
export interface ScheduleUpdate {
  /** The log index at which the leader read the schedule. */
  readonly through: LogIndex;
  readonly keys: readonly ScheduleKey[];
  /** No other event that was pending at `through` has a lower key. A cancellation omits this field. */
  readonly next?: ScheduleKey;
  /** If present, the update advances recurring schedules instead, and has no keys. */
  readonly runs?: readonly RecurringRun[];
  /** Set in the first release whose copies have a parent. */
  readonly startsLinks?: true;
}

export interface RecurringRun {
  readonly name: string;
  readonly occurredMs: number;
  readonly nextMs: number;
}

export interface EncodedScheduleUpdate extends Pick<ScheduleUpdate, 'through'> {
  readonly payload: Uint8Array;
  /** Whether retention is waiting for a pending event. */
  readonly freesSpace?: boolean;
  /** Whether the update has `runs`. */
  readonly isRecurring?: boolean;
}

export function encodeScheduleUpdate(update: ScheduleUpdate): EncodedScheduleUpdate {
  return { through: update.through, payload: encodeContent(update) };
}

export function decodeScheduleUpdate(payload: Uint8Array): ScheduleUpdate {
  return decodeContent<ScheduleUpdate>('a schedule update', payload);
}

const EMPTY: ScheduleState = {
  pending: 0,
  removed: 0,
  next: END_OF_SCHEDULE,
  addedMs: NEVER_MS,
  addedIndex: 0,
  updatedIndex: 0,
};

/** Applies an events record. The state is undefined until the stream has an event with a delivery time. */
export function scheduleAfter(
  before: ScheduleState | undefined,
  { payload, index, firstCounter }: CommittedRecord,
): ScheduleState | undefined {
  let state = before;
  for (const part of schedulePartsIn(payload)) {
    const update = part.header.flags === SCHEDULE_FLAG ? decodeScheduleUpdate(part.body) : undefined;
    if (update === undefined) state = added(state ?? EMPTY, scheduledIn(part), index);
    else if (update.runs === undefined) state = updated(state ?? EMPTY, update, index);
    if (update?.startsLinks) state &&= { linkedFrom: firstCounter, ...state };
  }
  return state;
}

export function scheduleAfterRetention(state: ScheduleState, count: number, index: LogIndex): ScheduleState {
  return { ...state, pending: Math.max(0, state.pending - count), removed: state.removed + count, updatedIndex: index };
}

export function scheduleAfterErasure(state: ScheduleState, count: number, index: LogIndex): ScheduleState {
  return { ...state, pending: Math.max(0, state.pending - count), updatedIndex: index };
}

function added(state: ScheduleState, keys: readonly ScheduleKey[], index: LogIndex): ScheduleState {
  if (keys.length === 0) return state;
  const first = keys.reduce((least, key) => (key[0] < least[0] ? key : least));
  return {
    ...state,
    pending: state.pending + keys.length,
    next: first[0] < state.next[0] ? first : state.next,
    addedMs: Math.min(state.addedMs, first[0]),
    addedIndex: index,
  };
}

function updated(state: ScheduleState, update: ScheduleUpdate, index: LogIndex): ScheduleState {
  const pending = Math.max(0, state.pending - update.keys.length);
  if (update.next === undefined) return { ...state, pending, updatedIndex: index };
  // The leader did not see the events that were appended while it prepared the release.
  const mayHaveMissed = state.addedIndex > update.through && state.addedMs < update.next[0];
  const next: ScheduleKey = mayHaveMissed ? [state.addedMs, 0] : update.next;
  return { ...state, pending: next[0] === NEVER_MS ? 0 : pending, next, addedMs: NEVER_MS, updatedIndex: index };
}

/** Rejects an update if the log has another one after `through`, so each event is released or cancelled only once. */
export class ScheduleAdmission {
  private appendedIndex = 0;

  decide(
    { through }: Pick<ScheduleUpdate, 'through'>,
    state: Pick<ScheduleState, 'updatedIndex'> | undefined,
  ): Decision {
    if (through >= Math.max(this.appendedIndex, state?.updatedIndex ?? 0)) return { kind: 'append' };
    const error = new FlotillaError('NOT_READY', 'the schedule changed concurrently; nothing was done: try again');
    return { kind: 'refuse', error, isCertain: true };
  }

  appended(index: LogIndex): void {
    this.appendedIndex = index;
  }
}
