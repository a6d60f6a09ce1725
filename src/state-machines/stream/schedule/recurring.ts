import { type ActorId, CounterSet, counter, type LogIndex } from '../../../base/index.ts';
import { type EventId, readBatch, SCHEDULE_FLAG, schedulePartsIn } from '../../../event/index.ts';
import { decodeContent, encodeContent, unknownContent } from '../../content.ts';
import type { Command, CommittedRecord } from '../../state-machine.ts';
import { decodeScheduleUpdate, type RecurringRun } from './schedule.ts';

export type Timing = { readonly cron: string; readonly timeZone: string } | { readonly everyMs: number };

export interface RecurringEvent {
  readonly namespace: string;
  /** The whole event in its JSON form. */
  readonly json: string;
}

/** Why a leader could not run a schedule. */
export type Obstacle = 'revoked' | 'refused' | 'unsupported';

export interface RecurringSchedule {
  readonly name: string;
  readonly timing: Timing;
  /** Absent once it is erased. */
  readonly event?: RecurringEvent | undefined;
  /** The record that stored the event. Erasures refer to the event by this index. */
  readonly eventIndex: number;
  /** An account reference. */
  readonly owner: string;
  /** Set if the cluster had no key, so that anybody could have been the owner. */
  readonly isAnonymous?: true | undefined;
  /** The schedule runs only in this incarnation of the stream, so a restore pauses it. */
  readonly incarnation: string;
  readonly isPaused?: true | undefined;
  readonly obstacle?: Obstacle | undefined;
  /** The first occurrence that has not run. Only leaders compute it, because time zone data can differ. */
  readonly nextMs: number;
  readonly last?: { readonly occurredMs: number; readonly id: EventId } | undefined;
}

export interface RecurringState {
  /** Sorted by name. Each change replaces the array. */
  readonly schedules: readonly RecurringSchedule[];
  /** The last record that could invalidate a change which a leader is preparing. */
  readonly updatedIndex: number;
  /** A range of records that includes every replaced or deleted event that no erasure has listed yet. */
  readonly retired?: readonly [first: number, last: number] | undefined;
}

type Settings = Pick<RecurringSchedule, 'timing' | 'event' | 'owner' | 'isAnonymous' | 'incarnation' | 'nextMs'>;

export type RecurringChange = { readonly name: string } & (
  | ({ readonly action: 'set'; readonly keepsEvent?: true } & Settings)
  | ({ readonly action: 'resume' } & Pick<Settings, 'incarnation' | 'nextMs'>)
  | { readonly action: 'block'; readonly obstacle: Obstacle }
  | { readonly action: 'pause' | 'delete' }
);

const ACTIONS: readonly RecurringChange['action'][] = ['set', 'resume', 'block', 'pause', 'delete'];

export interface RecurringCommand extends Command {
  readonly kind: 'recurring';
  /** The index at which the leader read the schedules. */
  readonly through: LogIndex;
  readonly payload: Uint8Array;
}

export function recurringCommand(actor: ActorId, change: RecurringChange, through: LogIndex): RecurringCommand {
  const payload = encodeContent(change);
  return { kind: 'recurring', actor, payloadBytes: payload.byteLength, eventCount: 0, through, payload };
}

function decodeChange(payload: Uint8Array): RecurringChange {
  const change = decodeContent<RecurringChange>('a recurring record', payload);
  if (ACTIONS.includes(change.action)) return change;
  throw unknownContent(`a recurring record with the action ${JSON.stringify(change.action)}`);
}

/** Applies a `recurring` record. */
export function recurringAfterChange(
  state: RecurringState | undefined,
  { payload, index }: Pick<CommittedRecord, 'payload' | 'index'>,
): RecurringState {
  const change = decodeChange(payload);
  const before = state?.schedules.find(({ name }) => name === change.name);
  const after = changed(before, change, index);
  const schedules = state?.schedules.filter((each) => each !== before) ?? [];
  if (after !== undefined) schedules.splice(schedules.findLastIndex(({ name }) => name < after.name) + 1, 0, after);
  let retired = state?.retired;
  if (before !== undefined && before.eventIndex !== after?.eventIndex)
    retired = [Math.min(retired?.[0] ?? index, before.eventIndex), index];
  return { schedules, updatedIndex: index, ...(retired && { retired }) };
}

function changed(
  before: RecurringSchedule | undefined,
  change: RecurringChange,
  index: number,
): RecurringSchedule | undefined {
  switch (change.action) {
    case 'set': {
      const stored = change.keepsEvent ? before : { event: change.event, eventIndex: index };
      return stored && ordered({ ...before, ...stored, isAnonymous: undefined, ...change, obstacle: undefined });
    }
    case 'resume':
      return before && ordered({ ...before, ...change, isPaused: undefined, obstacle: undefined });
    case 'block':
      return before && ordered({ ...before, obstacle: change.obstacle });
    case 'pause':
      return before && ordered({ ...before, isPaused: true });
    case 'delete':
      return undefined;
  }
}

/** Fixes the order of the keys, so that equal states have equal bytes. */
function ordered(schedule: RecurringSchedule): RecurringSchedule {
  const { name, timing, event, eventIndex, owner, isAnonymous, incarnation, isPaused, obstacle, nextMs, last } =
    schedule;
  const optional = { ...(event && { event }), ...(isPaused && { isPaused }), ...(obstacle && { obstacle }) };
  return {
    name,
    timing,
    eventIndex,
    owner,
    incarnation,
    nextMs,
    ...optional,
    ...(last && { last }),
    ...(isAnonymous && { isAnonymous }),
  };
}

/** Applies the runs in an events record. Their events are the next batch, in the same order. */
export function recurringAfterRuns(before: RecurringState, { payload, index }: CommittedRecord): RecurringState {
  let state = before;
  for (const { header, body } of schedulePartsIn(payload)) {
    const runs = header.flags === SCHEDULE_FLAG ? decodeScheduleUpdate(body).runs : undefined;
    const batch = runs && readBatch(payload, body.byteOffset + body.byteLength - payload.byteOffset);
    if (runs === undefined || batch === undefined) continue;
    const { baseCounter, actor } = batch.header;
    const resultOf = ({ occurredMs, nextMs }: RecurringRun, at: number) => ({
      nextMs,
      last: { occurredMs, id: { counter: counter(baseCounter + at), actor } },
    });
    const results = new Map(runs.map((run, at) => [run.name, resultOf(run, at)]));
    state = updated(state, index, ({ name }) => results.get(name));
  }
  return state;
}

/** New validation settings may accept the events that the old ones refused. */
export function recurringAfterValidation(state: RecurringState, index: LogIndex): RecurringState {
  return updated(state, index, ({ obstacle }) => (obstacle === 'refused' ? { obstacle: undefined } : undefined));
}

function updated(
  state: RecurringState,
  updatedIndex: number,
  changesOf: (schedule: RecurringSchedule) => Partial<RecurringSchedule> | undefined,
): RecurringState {
  const schedules = state.schedules.map((schedule) => {
    const changes = changesOf(schedule);
    return changes === undefined ? schedule : ordered({ ...schedule, ...changes });
  });
  return { ...state, schedules, updatedIndex };
}

/** The part of an erasure record that removes the events of recurring schedules. */
export interface RecurringErasure {
  /** An encoded `CounterSet` of log indexes. The `recurring` records among them lose their events. */
  readonly records: readonly number[];
  /** The events that were replaced or deleted up to this index are included. */
  readonly through: number;
}

/** Lists the events of `selected` and all retired events, which no selector can be tested on any more. */
export function recurringErasure(
  { schedules, retired }: RecurringState,
  selected: readonly RecurringSchedule[],
): RecurringErasure | undefined {
  if (retired === undefined && selected.length === 0) return undefined;
  const [first, last] = retired ?? [1, 0];
  const kept = schedules.map(({ eventIndex }) => eventIndex).filter((index) => index >= first && index <= last);
  const ends = [...kept.sort((one, other) => one - other), last + 1];
  const gaps = ends.map((end, at) => CounterSet.range((ends[at - 1] ?? first - 1) + 1, end - 1));
  const records = CounterSet.union([CounterSet.of(selected.map(({ eventIndex }) => eventIndex)), ...gaps]);
  return { records: records.encode(), through: last };
}

export function recurringAfterErasure(
  state: RecurringState,
  { records, through }: RecurringErasure,
  index: LogIndex,
): RecurringState {
  const { schedules, retired } = withoutRecurringEvents(state, CounterSet.decode(records));
  return { schedules, updatedIndex: index, ...(retired && retired[1] > through && { retired }) };
}

/** Returns the same object if it has no event from these records. */
export function withoutRecurringEvents(state: RecurringState, records: CounterSet): RecurringState {
  const isErased = ({ event, eventIndex }: RecurringSchedule): boolean =>
    event !== undefined && records.has(eventIndex);
  if (!state.schedules.some(isErased)) return state;
  return updated(state, state.updatedIndex, (each) => (isErased(each) ? { event: undefined } : undefined));
}

/** Returns the event in the payload of a `recurring` record, if it has one. */
export function recurringEventIn(payload: Uint8Array): RecurringEvent | undefined {
  const change = decodeChange(payload);
  return change.action === 'set' ? change.event : undefined;
}

/** Removes the event from the payload of a `recurring` record. Returns undefined if it has none. */
export function purgedRecurringChange(payload: Uint8Array): Uint8Array | undefined {
  const change = decodeChange(payload);
  return 'event' in change ? encodeContent({ ...change, event: undefined }) : undefined;
}

/** The union of the records that several erasures list. */
export function recurringRecordsOf(
  erasures: readonly { readonly recurring?: RecurringErasure | undefined }[],
): CounterSet {
  return CounterSet.union(erasures.flatMap(({ recurring }) => (recurring ? CounterSet.decode(recurring.records) : [])));
}
