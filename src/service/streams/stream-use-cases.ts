import { type Caller, counter, FlotillaError, invalidArgument, LIMITS, type RetentionHold } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { compileGlob, DEFAULT_GLOB, DEFAULT_STREAM, type EventId, formatEventId, narrowed } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import {
  changedSettings,
  checkSettingsChanges,
  hasRetention,
  type SettingsChanges,
  type StreamSettings,
  type Validation,
  type ValidationChanges,
} from '../../state-machines/stream/index.ts';
import { retryIfOvertaken, type Stream } from '../../stream/index.ts';
import { ANY_GROUP, authorizeCall, isPermitted, uncounted } from '../context/authorize.ts';
import {
  type Call,
  type Dispatcher,
  type IteratedCall,
  iterated,
  type StreamContext,
  type StreamingCall,
  type StreamingContext,
} from '../context/dispatcher.ts';
import { ancestryOf, findStream, SETTING_FIELDS, type Streams } from '../context/streams.ts';
import { Reader, type ReadResources } from '../read/read-resources.ts';
import type { Catalogue, CreateStreamRequest, StreamSummary } from './catalogue.ts';
import { type NamespaceSummary, sendNamespaces } from './namespace-pages.ts';
import { replicasOf } from './replicas.ts';

/** This node's view of a stream. See proto/flotilla/v1/stream_service.proto. */
export interface StreamInfo
  extends Omit<proto.StreamInfo, 'settings' | 'firstId' | 'lastId' | 'ancestry' | 'retentionHold' | 'scheduledHoldId'> {
  readonly retentionHold?: RetentionHold;
  readonly scheduledHoldId?: string;
  readonly ancestry: proto.StreamAncestry | undefined;
  /** `keepUnfinished` is null by default. If it is absent, the stream has the default of cluster version 8. */
  readonly settings: SettingsChanges;
  /** Undefined if the stream has no validation rules. */
  readonly validation: Validation | undefined;
  /** The id of the first retained event, or undefined if the stream is empty. */
  readonly firstId: EventId | undefined;
  readonly lastId: EventId | undefined;
}

interface StreamName {
  readonly stream: string;
}

type Holds = Pick<StreamInfo, 'retentionHold' | 'scheduledHoldId'>;

/** Only a leader of 0.9.0 reads `wantsAll`. Without it, that release returns the hold of the jobs alone. */
type HoldCall = Call<StreamName & { readonly wantsAll: true }, Holds>;

/** A change to a stream's settings. Absent fields are unchanged. */
interface StreamChange extends StreamName {
  readonly changes: SettingsChanges;
  readonly validation?: ValidationChanges | undefined;
}

/** Mirrors the request in proto/flotilla/v1/namespace_service.proto. */
export type NamespacesRequest = Pick<proto.ListNamespacesRequest, 'stream'> & Partial<proto.ListNamespacesRequest>;

export interface StreamUseCasesOptions {
  readonly streams: Streams;
  readonly readResources: ReadResources;
  readonly dispatcher: Dispatcher;
  /** The list of streams and their placement. */
  readonly catalogue: Catalogue;
}

/**
 * Creates, lists, inspects, configures and deletes streams. An empty name means the default stream, except in `create`
 * and `delete`.
 */
export class StreamUseCases {
  readonly show: Call<StreamName, StreamInfo>;
  readonly limits: Call<StreamName, StreamInfo['settings']>;
  /** Lists a stream's namespaces in sorted pages. */
  readonly namespacesInto: StreamingCall<NamespacesRequest, readonly NamespaceSummary[]>;
  readonly namespaces: IteratedCall<NamespacesRequest, readonly NamespaceSummary[]>;
  /** Changes settings. Resolves with the leader's view of the stream once this node has applied the change. */
  readonly change: Call<StreamChange, StreamInfo>;
  /** A dry run of {@link change}. */
  readonly previewRetention: Call<StreamChange, proto.PreviewRetentionResponse>;
  private readonly replicasByLeader: Call<StreamName, proto.Replica[]>;
  private readonly holdByLeader: HoldCall;
  private readonly streams: Streams;
  private readonly readResources: ReadResources;
  private readonly catalogue: Catalogue;

  constructor({ streams, readResources, dispatcher, catalogue }: StreamUseCasesOptions) {
    this.streams = streams;
    this.readResources = readResources;
    this.catalogue = catalogue;
    this.show = dispatcher.register(OPERATIONS.getStream, ({ caller }, request) => this.showHere(caller, request));
    this.limits = dispatcher.register(OPERATIONS.getStreamLimits, async (_, { stream: name }) =>
      reportedSettings((await findStream(streams, name)).state.settings ?? {}),
    );
    this.replicasByLeader = dispatcher.register(OPERATIONS.getReplicaLag, ({ stream }) =>
      replicasOf(stream, catalogue),
    );
    this.holdByLeader = dispatcher.register(OPERATIONS.getRetentionHold, ({ stream }) => holdsOf(stream));
    this.namespacesInto = dispatcher.registerStreaming(OPERATIONS.listNamespaces, (...call) =>
      this.namespacesHere(...call),
    );
    this.namespaces = iterated(this.namespacesInto);
    this.change = dispatcher.register(OPERATIONS.setStream, async ({ stream }, { changes, validation }) => {
      checkSettingsChanges(changes, (setting) => SETTING_FIELDS[setting]);
      requireChosenHistory(stream, changes);
      await stream.changeSettings(changes, validation);
      return await infoOf(catalogue, stream);
    });
    this.previewRetention = dispatcher.register(OPERATIONS.previewRetention, previewOf);
  }

  /**
   * Creates a stream and resolves once it accepts events. Rejects with ALREADY_EXISTS or LIMIT_REACHED, or with
   * OUTCOME_UNKNOWN if the stream was created but does not accept events yet.
   */
  async create(caller: Caller, request: CreateStreamRequest): Promise<StreamSummary> {
    authorizeCall(caller, OPERATIONS.createStream, request);
    return await this.catalogue.create(caller, request);
  }

  /** Lists the streams that the caller may read, in creation order. */
  async list(caller: Caller): Promise<readonly StreamSummary[]> {
    authorizeCall(caller, OPERATIONS.listStreams);
    return (await this.catalogue.list()).filter(({ name }) => isPermitted(caller, 'read', name, ANY_GROUP));
  }

  /** Deletes a stream and its data on every node. An offline node deletes its replica when it returns. */
  async delete(caller: Caller, name: string): Promise<void> {
    authorizeCall(caller, OPERATIONS.deleteStream, { stream: name });
    await this.catalogue.delete(caller, { stream: name });
  }

  private async showHere(caller: Caller, { stream: name }: StreamName): Promise<StreamInfo> {
    const info = await infoOf(this.catalogue, await findStream(this.streams, name));
    try {
      const signal = AbortSignal.timeout(LIMITS.replicaLagMs);
      const replicas = await this.replicasByLeader(uncounted(caller), { stream: name }, signal);
      if (!hasRetention(info.settings)) return { ...info, replicas };
      const held = await this.holdByLeader(uncounted(caller), { stream: name, wantsAll: true }, signal);
      return { ...info, replicas, ...held };
    } catch (error) {
      // Only the leader knows these. Still return the other fields, which matter most when there is no leader.
      if (error instanceof FlotillaError) return info;
      throw error;
    }
  }

  private async namespacesHere(
    { caller, scope, sink, signal }: StreamingContext<readonly NamespaceSummary[]>,
    request: NamespacesRequest,
  ): Promise<void> {
    const { readResources, streams } = this;
    readResources.enter(caller);
    try {
      const { after = '', limit = 0 } = request;
      const stream = await findStream(streams, request.stream);
      if (limit < 0) throw invalidArgument(`limit: ${limit} is negative; 0 means no limit`);
      const glob = compileGlob(request.glob || DEFAULT_GLOB);
      const namespaces = scope === undefined ? glob : narrowed(glob, scope);
      if (request.local !== true) await stream.group.confirmReadIndex();
      await stream.index.admit({ patience: 'forward', signal });
      await sendNamespaces(stream, { namespaces, after, limit }, sink, new Reader(readResources, signal));
    } finally {
      readResources.leave(caller);
    }
  }
}

async function holdsOf({ retention: { hold }, schedule, events }: Stream): Promise<Holds> {
  const pending = schedule.retentionHold && (await events.locate(counter(schedule.retentionHold.counter)));
  return { ...(hold && { retentionHold: hold }), ...(pending && { scheduledHoldId: formatEventId(pending.id) }) };
}

function infoOf(catalogue: Catalogue, stream: Stream): Promise<StreamInfo> {
  return retryIfOvertaken(stream.group, async () => {
    const { incarnation, storedBytes, begin } = stream.group;
    const { nextCounter, lastCounter, ancestry, timeMs, settings = {}, validation } = stream.state;
    const { firstCounter } = stream.first;
    const idOf = async (sought: number): Promise<EventId | undefined> =>
      firstCounter <= lastCounter ? (await stream.events.locate(counter(sought)))?.id : undefined;
    return {
      // The catalogue does not exist until the cluster's first leader creates it.
      name: catalogue.entryOf(stream.group.id)?.name ?? DEFAULT_STREAM,
      incarnation,
      settings: reportedSettings(settings),
      validation,
      firstId: await idOf(ancestry.firstFrom(firstCounter)),
      lastId: await idOf(lastCounter),
      nextCounter,
      events: ancestry.count(firstCounter, lastCounter),
      ancestry: ancestryOf(stream),
      storedBytes,
      beginIndex: begin.index,
      logTimeMs: timeMs,
      replicas: replicasOf(stream, catalogue),
      snapshots: stream.aggregateSnapshots.usage,
    };
  });
}

function reportedSettings({ jobRules: _, historyUse: __, ...settings }: StreamSettings): SettingsChanges {
  return { keepUnfinished: null, ...settings };
}

function requireChosenHistory({ state: { settings }, requiresHistory }: Stream, changes: SettingsChanges): void {
  const isFirstLimit = !hasRetention(settings) && hasRetention(changedSettings(settings, changes));
  if (isFirstLimit && requiresHistory && settings?.historyUse === 'needed' && changes.history === undefined)
    throw invalidArgument(
      'history: is required with a first limit, because the stream serves aggregates or conditions that need all of ' +
        'its events. Set "partial" (--history partial) if the retained events are enough, or "complete" to let those ' +
        'calls fail once retention removes an event',
    );
}

async function previewOf(
  { stream }: StreamContext,
  { changes, validation }: StreamChange,
): Promise<proto.PreviewRetentionResponse> {
  checkSettingsChanges(changes, (setting) => SETTING_FIELDS[setting]);
  requireChosenHistory(stream, changes);
  if (validation !== undefined) await stream.checkValidation(validation);
  return await retryIfOvertaken(stream.group, async () => {
    const { firstCounter, lastCounter, ...counts } = await stream.retention.preview(changes);
    const idOf = async (sought: number): Promise<string> => {
      if (counts.deletedEvents === 0) return '';
      const found = await stream.events.locate(counter(sought));
      if (found !== undefined) return formatEventId(found.id);
      throw new FlotillaError('POSITION_REMOVED', 'retention removed events during the dry run; try again');
    };
    const firstDeletedId = await idOf(firstCounter);
    const lastDeletedId = await idOf(lastCounter);
    return { ...counts, firstDeletedId, lastDeletedId };
  });
}
