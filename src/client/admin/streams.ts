import {
  FlotillaError,
  HISTORIES,
  invalidArgument,
  isError,
  isStackOverflow,
  LIMITS,
  type RetentionHold,
  schemaNestingProblem,
  type UnfinishedState,
} from '../../base/index.ts';
import {
  ancestorsIn,
  encodePayload,
  invalidPayload,
  keepUnfinishedFrom,
  keepUnfinishedToProto,
  proto,
  type StreamAncestor,
} from '../../codecs/index.ts';
import { checkPatterns, checkStreamName } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { checkOptions, checkText, wordOf } from '../options/arguments.ts';
import { optionsCheck } from '../options/option-check.ts';
import { listPage, type PageOptions } from './list-page.ts';

const STREAM = proto.StreamServiceDefinition;

const { ViolationPolicy } = proto;

/** A stream's retention and validation settings. A null limit means unlimited. */
export interface StreamSettings {
  readonly maxEvents: number | null;
  /** Size of the log records that hold the events, as stored. */
  readonly maxBytes: number | null;
  readonly maxAgeMs: number | null;
  /** See {@link StreamChanges.keepUnfinished}. */
  readonly keepUnfinished: boolean | null;
  /** Absent if it is `complete`. See {@link StreamChanges.history}. */
  readonly history?: 'partial';
  /** The schemas that event data must satisfy, keyed by namespace glob. */
  readonly schemas: Readonly<Record<string, EventSchema>>;
  /** If true, invalid events are stored under `/$dead` and listed in the receipt instead of being rejected. */
  readonly deadLetters: boolean;
  /** If set, only the latest instance of this named producer may append. */
  readonly writer: string | null;
}

/** A JSON Schema: draft-07, 2019-09 or 2020-12. */
export type EventSchema = boolean | Readonly<Record<string, unknown>>;

/** Omitted settings are unchanged. */
export interface StreamChanges {
  readonly maxEvents?: number | null | undefined;
  readonly maxBytes?: number | null | undefined;
  readonly maxAgeMs?: number | null | undefined;
  /**
   * By default (`null`), the limits stop at the oldest job that a consumer group has not finished, and `maxBytes` then
   * refuses new events. `maxEvents` and `maxAgeMs` also wait for webhooks and, with `true`, for the first consumer
   * group. With `false`, the limits delete unfinished jobs, so `maxAgeMs` limits how long personal data stays.
   */
  readonly keepUnfinished?: boolean | null | undefined;
  /**
   * The `history` of aggregates, conditions and new projections that state none. With `complete` (the default), they
   * reject with POSITION_REMOVED once retention has removed an event. With `partial`, they use the retained events.
   *
   * A stream that gets its first limit without this setting refuses such aggregates and conditions at once. If it has
   * already served one, that change is refused instead.
   */
  readonly history?: 'complete' | 'partial' | null | undefined;
  /** Schemas by glob. Null removes a glob's schema; unlisted globs are unchanged. */
  readonly schemas?: Readonly<Record<string, EventSchema | null>> | undefined;
  readonly deadLetters?: boolean | undefined;
  readonly writer?: string | null | undefined;
}

/** The options of `setStream`. */
export interface SetStreamOptions extends CallOptions {
  /** Changes nothing, and returns a {@link RetentionPreview}. */
  readonly dryRun?: boolean | undefined;
}

/** The effect that a change of retention limits would have on the stream's current events. */
export interface RetentionPreview {
  /**
   * The number of events that the changed limits would delete, now or once nothing holds them. All counts of events
   * include erased ones.
   */
  readonly deletedEvents: number;
  /** Null if no event would be deleted. */
  readonly firstDeletedId: string | null;
  readonly lastDeletedId: string | null;
  /** How many of the deleted events stay until a pending scheduled event is due or cancelled. */
  readonly deferredEvents: number;
  /** How many of the deleted events stay until unfinished jobs end. */
  readonly heldEvents: number;
  /** The consumer groups and webhooks that have those jobs. Empty if the stream waits for its first consumer group. */
  readonly heldBy: readonly string[];
  /** The number of events that would remain afterwards. */
  readonly retainedEvents: number;
  /** The consumer groups and webhooks that would lose unfinished jobs. */
  readonly lostJobs: readonly {
    readonly group: string;
    readonly count: number;
    /** If false, `count` is a lower bound. */
    readonly isComplete: boolean;
    /** The ids of the first few jobs. */
    readonly ids: readonly string[];
  }[];
}

/** A stream's state according to the responding node. */
export interface StreamInfo {
  readonly name: string;
  /** 32 hexadecimal digits; new when the stream is created, restored or recovered. */
  readonly incarnation: string;
  readonly settings: StreamSettings;
  /** Null if the stream is empty. */
  readonly firstId: string | null;
  readonly lastId: string | null;
  /** Counter that the next event will have. */
  readonly nextCounter: number;
  /** The streams that this one was restored or recovered from, oldest first. Absent if there are none. */
  readonly ancestors?: readonly StreamAncestor[];
  /** The number of retained events. */
  readonly events: number;
  /** The size of the log on this node. It can include expired events whose space has not been freed yet. */
  readonly storedBytes: number;
  /** This node's log starts after this index. */
  readonly beginIndex: number;
  /** The replicas, in ascending order of actor id. */
  readonly replicas: readonly Replica[];
  /**
   * The size of the aggregate snapshots in the log, including superseded and discarded ones, and its limit.
   */
  readonly snapshots?: { readonly bytes: number; readonly maxBytes: number | null };
  /** Set if an unfinished job keeps events beyond `maxEvents` or `maxAgeMs`, or more than half of `maxBytes`. */
  readonly retentionHold?: RetentionHold;
  /** The id of the pending scheduled event at which retention has stopped, if any. */
  readonly scheduledHoldId?: string;
}

/** One node's copy of a stream. */
export interface Replica {
  readonly actorId: number;
  readonly leader: boolean;
  /** False while the replica is still being copied to its node. */
  readonly voter: boolean;
  /** Committed entries not yet known to be on this replica's disk. Null if the leader was unreachable. */
  readonly lag: number | null;
  /** Set if the leader, or without one the responding node, has no connection to this replica's node. */
  readonly unreachable?: true;
}

/** A stream's entry in the cluster's catalogue. */
export interface StreamSummary {
  readonly name: string;
  /** 32 hexadecimal digits that change when the stream is recreated. */
  readonly incarnation: string;
  /** The nodes that have a replica. */
  readonly actorIds: readonly number[];
}

/** A new stream's settings. Omitted limits are unlimited. Set schemas after creating the stream. */
export interface NewStreamOptions extends Omit<StreamChanges, 'schemas'> {
  /** The number of replicas, up to 7. Default: 3, or the cluster size if smaller. */
  readonly replicas?: number | undefined;
}

const SETTINGS = {
  maxEvents: 'any',
  maxBytes: 'any',
  maxAgeMs: 'any',
  keepUnfinished: 'any',
  history: 'any',
  schemas: 'any',
  deadLetters: 'boolean',
  writer: 'any',
} as const;
const checkChanges = optionsCheck<StreamChanges>(SETTINGS, { echoed: ['name'] });

const checkNewStream = optionsCheck<NewStreamOptions & CallOptions>({ ...SETTINGS, replicas: 'any', signal: 'signal' });

export async function createStream(
  context: ClientContext,
  name: string,
  options: NewStreamOptions & CallOptions,
): Promise<StreamSummary> {
  checkText(name, 'name');
  checkStreamName(name, 'name');
  checkNewStream(options, 'options', name);
  const { replicas, signal, history, ...others } = options;
  // A new stream has no history to reset, so null must not count as a choice of `complete`.
  const settings = settingsToProto({ history: history ?? undefined, ...others });
  const request = { stream: name, replicas: replicasOf(replicas), settings };
  const { stream } = await callWithRetry(context, STREAM, 'createStream', request, { signal });
  if (stream === undefined) throw new FlotillaError('INTERNAL', "the node's response is missing the stream");
  return stream;
}

const checkSetOptions = optionsCheck<SetStreamOptions>({ dryRun: 'boolean', signal: 'signal' });

export async function setStream(
  context: ClientContext,
  changes: StreamChanges,
  options: SetStreamOptions,
  globOf: (pattern: string) => string,
): Promise<StreamInfo | RetentionPreview> {
  checkChanges(changes, 'changes');
  const name: unknown = Reflect.get(changes, 'name');
  if (typeof name === 'string' && name.toLowerCase() !== context.stream.toLowerCase())
    throw invalidArgument(`changes.name: this client changes stream "${context.stream}"; use forStream() for another`);
  const request = { stream: context.stream, settings: settingsToProto(changes) };
  for (const entry of request.settings.schemas) {
    entry.glob = globOf(entry.glob);
    if (entry.schema !== '') checkPatterns(entry.glob, 'schemas');
  }
  const call = { signal: signalOf(options, checkSetOptions) };
  if (options.dryRun !== true) return streamInfoFrom(await callWithRetry(context, STREAM, 'setStream', request, call));
  const preview = await callWithRetry(context, STREAM, 'previewRetention', request, call);
  return { ...preview, firstDeletedId: preview.firstDeletedId || null, lastDeletedId: preview.lastDeletedId || null };
}

export function listStreams(context: ClientContext, options: PageOptions): Promise<StreamSummary[]> {
  return listPage(options, async (page, callOptions) => {
    const { streams } = await callWithRetry(context, STREAM, 'listStreams', page, callOptions);
    return streams;
  });
}

export async function deleteStream(context: ClientContext, name: string, options: CallOptions): Promise<void> {
  checkText(name, 'name');
  checkStreamName(name, 'name');
  await callWithRetry(context, STREAM, 'deleteStream', { stream: name }, { signal: signalOf(options) });
}

export type StreamLimits = Pick<StreamSettings, 'maxEvents' | 'maxBytes' | 'maxAgeMs' | 'keepUnfinished'>;

export function limitsFrom(settings: proto.StreamSettings | undefined): StreamLimits {
  return {
    maxEvents: limitFrom(settings?.maxEvents),
    maxBytes: limitFrom(settings?.maxBytes),
    maxAgeMs: limitFrom(settings?.maxAgeMs),
    keepUnfinished: keepUnfinishedFrom(settings?.keepUnfinished),
  };
}

export function streamInfoFrom({ stream }: proto.GetStreamResponse): StreamInfo {
  if (stream === undefined) throw new FlotillaError('INTERNAL', "the node's response is missing the stream");
  const {
    name,
    incarnation,
    settings,
    firstId,
    lastId,
    logTimeMs: _,
    replicas,
    snapshots,
    ancestry,
    retentionHold,
    scheduledHoldId,
    ...counts
  } = stream;
  return {
    name,
    incarnation,
    settings: {
      ...limitsFrom(settings),
      ...(settings?.history === 'partial' && { history: 'partial' }),
      schemas: Object.fromEntries(
        (settings?.schemas ?? []).map(({ glob, schema }) => [glob, JSON.parse(schema) as EventSchema]),
      ),
      deadLetters: settings?.violationPolicy === ViolationPolicy.DEAD_LETTER,
      writer: settings?.writer?.producer ?? null,
    },
    firstId: firstId || null,
    lastId: lastId || null,
    ...counts,
    ...ancestorsIn(ancestry),
    ...(retentionHold && { retentionHold: retentionHoldFrom(retentionHold) }),
    ...(scheduledHoldId && { scheduledHoldId }),
    replicas: replicas.map(({ lag, unreachable, ...replica }) => ({
      ...replica,
      lag: lag < 0 ? null : lag,
      ...(unreachable && { unreachable }),
    })),
    ...(snapshots && { snapshots: { bytes: snapshots.bytes, maxBytes: limitFrom(snapshots.maxBytes) } }),
  };
}

function retentionHoldFrom({ group, eventId, state, events, bytes, isWebhook }: proto.RetentionHold): RetentionHold {
  if (group === '') return { group: null, eventId: null, state: null, events, bytes };
  return { group, eventId, state: state as UnfinishedState, events, bytes, ...(isWebhook && { isWebhook }) };
}

/** Validates a replica count. Throws INVALID_ARGUMENT if it is invalid. */
export function replicasOf(replicas: number = LIMITS.streamReplicasDefault): number {
  if (Number.isInteger(replicas) && replicas >= 1 && replicas <= LIMITS.streamReplicas) return replicas;
  throw invalidArgument(`replicas: ${replicas} is not a whole number from 1 to ${LIMITS.streamReplicas}`);
}

/** The protocol value for no limit. A value of 0 leaves the setting unchanged. */
const NO_LIMIT = -1;

function limitFrom(value = NO_LIMIT): number | null {
  return value === NO_LIMIT ? null : value;
}

function settingsToProto(changes: StreamChanges): proto.StreamSettings {
  const { maxEvents, maxBytes, maxAgeMs, keepUnfinished, schemas = {}, deadLetters, writer } = changes;
  checkOptions(schemas, {}, 'schemas');
  if (typeof (keepUnfinished ?? false) !== 'boolean')
    throw invalidArgument(`keepUnfinished: must be true, false or null, but its type is ${typeof keepUnfinished}`);
  if (writer !== undefined && writer !== null) checkText(writer, 'writer');
  const of = (name: string, value: number | null | undefined): number => {
    if (value === undefined || value === null) return value === null ? NO_LIMIT : 0;
    if (Number.isSafeInteger(value) && value >= 1) return value;
    throw invalidArgument(`${name}: ${value} is not a whole number from 1 to ${Number.MAX_SAFE_INTEGER}, or null`);
  };
  return {
    maxEvents: of('maxEvents', maxEvents),
    maxBytes: of('maxBytes', maxBytes),
    maxAgeMs: of('maxAgeMs', maxAgeMs),
    keepUnfinished: keepUnfinishedToProto(keepUnfinished),
    history: changes.history === null ? 'complete' : (wordOf(changes.history, HISTORIES, 'history') ?? ''),
    schemas: Object.entries(schemas).map(([glob, schema]) => ({ glob, schema: schemaText(glob, schema) })),
    violationPolicy: policyOf(deadLetters),
    writer: writer === undefined ? undefined : { producer: writer ?? '' },
  };
}

function policyOf(deadLetters: boolean | undefined): proto.ViolationPolicy {
  if (deadLetters === undefined) return ViolationPolicy.UNSPECIFIED;
  return deadLetters ? ViolationPolicy.DEAD_LETTER : ViolationPolicy.REFUSE;
}

function schemaText(glob: string, schema: EventSchema | null): string {
  if (schema === null) return '';
  const field = `schemas[${JSON.stringify(glob)}]`;
  if (typeof schema !== 'boolean' && (typeof schema !== 'object' || Array.isArray(schema)))
    throw invalidArgument(`${field}: must be an object, true or false, or null to remove the schema`);
  try {
    return Buffer.from(encodePayload(schema, 'application/json')).toString();
  } catch (error) {
    const tooDeep = isError(error) && isStackOverflow(error.cause) ? schemaNestingProblem(schema) : undefined;
    throw tooDeep === undefined ? invalidPayload(field, error) : invalidArgument(`${field}: ${tooDeep}`);
  }
}
