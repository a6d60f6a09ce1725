import {
  type ActorId,
  type Counter,
  FlotillaError,
  invalidArgument,
  type LogIndex,
  type Term,
} from '../../base/index.js';
import {
  type AppendCondition,
  BATCH_HEADER_BYTES,
  type LastEvent,
  NO_PRODUCER,
  type ProducerStamp,
  plainLengthOf,
} from '../../event/index.js';
import { decodeContent, encodeContent, unknownContent } from '../content.js';
import type { Command } from '../state-machine.js';
import { type AggregateSnapshot, encodeAggregateSnapshot } from './aggregate-snapshots.js';
import { type ChannelChange, encodeChannelChange } from './channels.js';
import { encodeGroupChange, type GroupChange, groupKey } from './consumer-groups.js';
import type { BatchBody } from './known-batches.js';
import type { OpenProducer } from './producers.js';
import type { ProjectionChange } from './projections.js';
import type { NewestEvent, UnplacedEvents } from './recent-events.js';
import type { EncodedScheduleUpdate } from './schedule.js';
import type { BatchCheck, ValidationChanges } from './validation.js';

/** How much of a stream is kept; what is absent has no bound. */
export interface StreamSettings {
  readonly maxEvents?: number;
  /** Bytes of the log's records that hold events, as stored. */
  readonly maxBytes?: number;
  /** Age by log time, see src/wire/batch/record.ts. */
  readonly maxAgeMs?: number;
}

/** Whether events are removed some time. */
export function hasRetention({ maxEvents, maxBytes, maxAgeMs }: StreamSettings = {}): boolean {
  return maxEvents !== undefined || maxBytes !== undefined || maxAgeMs !== undefined;
}

/** What of the settings changes: what is absent stays as it is, and {@link NO_BOUND} takes the bound away. */
export type SettingsChanges = StreamSettings;

export const NO_BOUND = -1;

/** What a new stream begins with. */
export interface InitialSettings extends StreamSettings {
  readonly validation?: ValidationChanges;
}

/**
 * The content of a `settings` record: a change of one setting leaves those alone that another client changes at the
 * same time.
 */
export interface SettingsCommand {
  readonly changes: SettingsChanges;
  /** Absent: what the stream asks of its events stays as it is. */
  readonly validation?: ValidationChanges | undefined;
  /**
   * It has no effect where settings were made before: those that a new stream begins with are proposed by each of its
   * first leaders.
   */
  readonly onlyFirst: boolean;
}

/** Where a stream begins for its readers. */
export interface LogBegin {
  /** Events below it are not delivered. */
  readonly firstCounter: Counter;
  /** Up to this record the log holds nothing that is delivered: whole segments of it may go. */
  readonly index: LogIndex;
}

const SETTING_NAMES = ['maxEvents', 'maxBytes', 'maxAgeMs'] as const;

/** Throws INVALID_ARGUMENT where a change is none; `field` names it. */
export function checkSettingsChanges(
  changes: SettingsChanges,
  field: (name: keyof StreamSettings) => string = (name) => name,
): void {
  for (const name of SETTING_NAMES) {
    const value = changes[name];
    if (value === undefined || value === NO_BOUND || (Number.isSafeInteger(value) && value > 0)) continue;
    throw invalidArgument(
      `${field(name)}: ${value} is not a whole number from 1 to ${Number.MAX_SAFE_INTEGER}, ` +
        `or ${NO_BOUND} for no limit`,
    );
  }
}

/** The same settings with nothing else, in one order: what is encoded, compared and shown. */
export function plainSettings(settings: StreamSettings): StreamSettings {
  const given = SETTING_NAMES.filter((name) => settings[name] !== undefined).map((name) => [name, settings[name]]);
  return Object.fromEntries(given);
}

export function settingsAreEqual(one: StreamSettings, other: StreamSettings): boolean {
  return SETTING_NAMES.every((name) => one[name] === other[name]);
}

/** What comes of changes, undefined where there were no settings before. */
export function changedSettings(before: StreamSettings | undefined, changes: SettingsChanges): StreamSettings {
  const merged = { ...before, ...plainSettings(changes) };
  // Release a8c31cb stored 0 instead of NO_BOUND.
  const bounded = SETTING_NAMES.filter((name) => (merged[name] ?? NO_BOUND) > 0);
  return Object.fromEntries(bounded.map((name) => [name, merged[name]]));
}

export function decodeSettings(payload: Uint8Array): SettingsCommand {
  const names = { maxEvents: 'number', maxBytes: 'number', maxAgeMs: 'number', onlyFirst: 'number' } as const;
  const { onlyFirst, validation, ...changes } = decode<SettingsContent>('settings', payload, {
    ...names,
    validation: 'object',
  });
  return {
    changes: plainSettings(changes),
    onlyFirst: onlyFirst !== undefined,
    ...(validation === undefined ? {} : { validation }),
  };
}

interface SettingsContent extends StreamSettings {
  readonly onlyFirst: number;
  readonly validation: ValidationChanges;
}

export interface LogBeginContent extends LogBegin {
  /** The number of pending scheduled events that it removes. Omitted if 0. */
  readonly scheduled?: number;
}

export function decodeLogBegin(payload: Uint8Array): LogBeginContent {
  const names = { firstCounter: 'number', index: 'number', scheduled: 'number' } as const;
  const { firstCounter, index, ...rest } = decode<LogBeginContent>('log-begin', payload, names);
  if (firstCounter !== undefined && index !== undefined) return { firstCounter, index, ...rest };
  throw unknownContent('a log-begin record without a counter or an index');
}

export function decodeOpenProducer(payload: Uint8Array): OpenProducer {
  const { id, name } = decode<OpenProducer>('producer', payload, { id: 'number', name: 'string' });
  if (id !== undefined && name !== undefined) return { id, name };
  throw unknownContent('a producer record without an id or a name');
}

/** The record has no fields. Throws UPGRADE_NEEDED if a newer version added one. */
export function checkSnapshotDiscard(payload: Uint8Array): void {
  decode('snapshot-discard', payload, {});
}

function decode<Fields>(
  kind: string,
  payload: Uint8Array,
  types: Readonly<Record<keyof Fields, 'number' | 'string' | 'object'>>,
): Partial<Fields> {
  const fields = decodeContent<Partial<Fields>>(`a ${kind} record`, payload);
  const known: Readonly<Record<string, string>> = types;
  for (const [name, value] of Object.entries(fields))
    if (typeof value !== known[name]) throw unknownContent(`a ${kind} record with ${JSON.stringify(name)}`);
  return fields;
}

/** What must hold for a batch to be appended, and what the leader has found in the log so far. */
export interface Guard {
  readonly conditions: readonly AppendCondition[];
  /** What was looked for goes up to this record, which has taken effect. */
  readonly through: LogIndex;
  /** The newest event up to there that breaks a condition. */
  readonly brokenBy?: NewestEvent | undefined;
  /** Why the conditions can't be held against this log. */
  readonly refusal?: FlotillaError | undefined;
}

export interface AppendCommand extends Command {
  readonly kind: 'events';
  readonly body: BatchBody;
  readonly stamp: ProducerStamp;
  /** Of each namespace and type in the batch; undefined where no conditions are in use. */
  readonly lastEvents: readonly LastEvent[] | UnplacedEvents | undefined;
  readonly guard: Guard | undefined;
  /** Undefined where the stream asks nothing of its events. */
  readonly check: BatchCheck | undefined;
  /** What has become of events that a group was given: in force exactly where the batch is appended. */
  readonly progress: Progress | undefined;
  /** Takes effect atomically with the batch. */
  readonly schedule: EncodedScheduleUpdate | undefined;
  /** The stream's own events, not those of a producer. */
  readonly isOwn: boolean;
}

export interface Progress {
  /** In which the events were delivered: a later leader has delivered them anew, also where it is the same node. */
  readonly term: Term;
  readonly group: string;
  readonly generation: number;
  /** {@link encodeProgress} */
  readonly payload: Uint8Array;
}

/** The body of an append that tells only of the progress of a group. */
export const NO_EVENTS: BatchBody = { body: new Uint8Array(0), count: 0, checksum: 0 };

export interface OpenCommand extends Command {
  readonly kind: 'producer';
  readonly producer: OpenProducer;
  readonly payload: Uint8Array;
}

export interface ChangeSettingsCommand extends Command {
  readonly kind: 'settings';
  readonly validation: ValidationChanges | undefined;
  readonly payload: Uint8Array;
}

/** Changes something else of the stream's state. */
export interface StateCommand extends Command {
  readonly kind: 'log-begin' | 'log-time' | 'channel' | 'projection' | 'snapshot-discard';
  readonly payload: Uint8Array;
}

export interface SnapshotCommand extends Command {
  readonly kind: 'aggregate-snapshot' | 'attributed-snapshot';
  /** The ledger's `validFrom` when the state was loaded, or 0 if the client does not report it. */
  readonly generation: number;
  /** The record of the last event in the state. */
  readonly lastIndex: LogIndex;
  readonly payload: Uint8Array;
}

export interface GroupCommand extends Command {
  readonly kind: 'group';
  /** {@link groupKey} */
  readonly key: string;
  readonly payload: Uint8Array;
}

/** What can be proposed to a stream's group. */
export type StreamCommand =
  | AppendCommand
  | OpenCommand
  | GroupCommand
  | ChangeSettingsCommand
  | SnapshotCommand
  | StateCommand;

/** What the leader gets of a command that another node has taken in. Throws NOT_LEADER where none may pass it on. */
export function forwardedBatchOf(command: StreamCommand) {
  // The progress of a consumer group counts only where the leader has made it.
  if (command.kind !== 'events' || command.progress !== undefined || command.schedule !== undefined)
    throw new FlotillaError('NOT_LEADER', "this node is not the stream's leader; nothing was proposed: use the leader");
  const { body, check, stamp, guard } = command;
  // What was found here does not count there: the leader gets what was sent.
  return { body: check?.sent ?? body, stamp, conditions: guard?.conditions ?? [] };
}

export type NewAppend = Pick<AppendCommand, 'body'> &
  Partial<Pick<AppendCommand, 'stamp' | 'lastEvents' | 'guard' | 'check' | 'progress' | 'schedule' | 'isOwn'>>;

export function appendCommand(
  actor: ActorId,
  { body, stamp = NO_PRODUCER, guard, check, lastEvents, progress, schedule, isOwn = false }: NewAppend,
): AppendCommand {
  return {
    kind: 'events',
    actor,
    payloadBytes: bytesOf(body.body) + bytesOf(progress?.payload) + bytesOf(schedule?.payload),
    savedBytes: plainLengthOf(body.body) - body.body.byteLength,
    eventCount: body.count,
    body,
    stamp,
    lastEvents,
    guard,
    check,
    progress,
    schedule,
    isOwn,
  };
}

/** Where there are no events, there is no header for them either. */
function bytesOf({ byteLength }: Uint8Array = NO_EVENTS.body): number {
  return byteLength === 0 ? 0 : BATCH_HEADER_BYTES + byteLength;
}

/** Makes, changes, sets back or deletes a consumer group. */
export function groupCommand(actor: ActorId, change: GroupChange): GroupCommand {
  return { ...stateCommand('group', actor, encodeGroupChange(change)), key: groupKey(change.name) };
}

/** Makes or deletes a channel. */
export function channelCommand(actor: ActorId, change: ChannelChange): StateCommand {
  return stateCommand('channel', actor, encodeChannelChange(change));
}

export function projectionCommand(actor: ActorId, change: ProjectionChange): StateCommand {
  return stateCommand('projection', actor, encodeContent(change));
}

export function snapshotCommand(actor: ActorId, snapshot: AggregateSnapshot, generation = 0): SnapshotCommand {
  const kind = snapshot.account === undefined ? 'aggregate-snapshot' : 'attributed-snapshot';
  const command = stateCommand(kind, actor, encodeAggregateSnapshot(snapshot));
  return { generation, lastIndex: snapshot.lastIndex, ...command, isUnconditional: false };
}

/** Invalidates all aggregate snapshots before it in the log. */
export function discardSnapshotsCommand(actor: ActorId): StateCommand {
  return stateCommand('snapshot-discard', actor, encodeContent({}));
}

/** A producer of a name is opened anew: a holder of an earlier epoch is refused from then on. */
export function openCommand(actor: ActorId, producer: OpenProducer): OpenCommand {
  const { id, name } = producer;
  return { ...stateCommand('producer', actor, encodeContent({ id, name })), producer };
}

export function settingsCommand(
  actor: ActorId,
  { changes, onlyFirst, validation }: SettingsCommand,
): ChangeSettingsCommand {
  const content = {
    ...plainSettings(changes),
    ...(onlyFirst ? { onlyFirst: 1 } : {}),
    ...(validation && { validation }),
  };
  const command = stateCommand('settings', actor, encodeContent(content));
  return { ...command, isUnconditional: validation === undefined, validation };
}

export function logBeginCommand(actor: ActorId, { firstCounter, index }: LogBegin, scheduled = 0): StateCommand {
  return stateCommand('log-begin', actor, encodeContent({ firstCounter, index, ...(scheduled > 0 && { scheduled }) }));
}

/** Sets log time back to `timeMs`, UTC milliseconds. */
export function logTimeCommand(actor: ActorId, timeMs: number): StateCommand {
  return { ...stateCommand('log-time', actor, new Uint8Array(0)), appendedMs: timeMs };
}

function stateCommand<Kind extends Exclude<StreamCommand['kind'], 'events'>>(
  kind: Kind,
  actor: ActorId,
  payload: Uint8Array,
): Command & { readonly kind: Kind; readonly payload: Uint8Array } {
  return { kind, actor, payloadBytes: payload.byteLength, eventCount: 0, isUnconditional: true, payload };
}
