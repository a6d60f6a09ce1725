import { HISTORIES, invalidArgument, LIMITS, pageOf } from '../base/index.ts';
import { keepUnfinishedFrom, keepUnfinishedToProto, proto } from '../codecs/index.ts';
import { type EventId, formatEventId } from '../event/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type {
  BackupProgress,
  BackupUseCases,
  CatalogueBackup,
  CopyPart,
  LogPart,
  NamespaceSummary,
  RestoreUseCases,
  StreamInfo,
  StreamSummary,
  StreamUseCases,
  TracedEvent,
  TracePart,
  TraceUseCases,
} from '../service/index.ts';
import { NO_BOUND, type SettingsChanges, type ValidationChanges } from '../state-machines/stream/index.ts';

const { KeepUnfinished, ViolationPolicy } = proto;

/** Implements proto/flotilla/v1/stream_service.proto. */
export function streamHandlers(streams: StreamUseCases): Handlers<typeof proto.StreamServiceDefinition> {
  return {
    createStream: async ({ stream, replicas, settings }, { caller }) => {
      const validation = settings && validationFromProto(settings);
      const begin = { ...(settings && changesFromProto(settings)), ...(validation && { validation }) };
      return { stream: entryToProto(await streams.create(caller, { stream, replicas, settings: begin })) };
    },
    listStreams: async (request, { caller }) => {
      const { items, next } = pageOf(await streams.list(caller), request);
      return { streams: items.map(entryToProto), next };
    },
    deleteStream: async ({ stream }, { caller }) => {
      await streams.delete(caller, stream);
      return {};
    },
    getStream: async (request, { caller }) => ({ stream: infoToProto(await streams.show(caller, request)) }),
    getStreamLimits: async (request, { caller }) => ({
      limits: settingsToProto(await streams.limits(caller, request), undefined),
    }),
    setStream: async (request, call) => ({
      stream: infoToProto(await streams.change(call.caller, streamChangeOf(request))),
    }),
    previewRetention: (request, call) => streams.previewRetention(call.caller, streamChangeOf(request)),
  };
}

/** Implements proto/flotilla/v1/namespace_service.proto. */
export function namespaceHandlers(streams: StreamUseCases): Handlers<typeof proto.NamespaceServiceDefinition> {
  return {
    listNamespaces: (request, stream, call) => {
      // The listing can be slow, so send the headers now to show that the node is alive.
      call.sendHeaders();
      const send = (page: readonly NamespaceSummary[]) => stream.send({ namespaces: page.map(summaryToProto) });
      return streams.namespacesInto(call.caller, request, { send }, call.signal);
    },
  };
}

/** Implements proto/flotilla/v1/trace_service.proto. */
export function traceHandlers(traces: TraceUseCases): Handlers<typeof proto.TraceServiceDefinition> {
  return {
    trace: (request, stream, call) => {
      call.sendHeaders();
      const send = ({ events, truncated }: TracePart) => stream.send({ events: events.map(tracedToProto), truncated });
      return traces.traceInto(call.caller, request, { send }, call.signal);
    },
  };
}

/** Implements proto/flotilla/v1/backup_service.proto. */
export function backupHandlers(
  backups: BackupUseCases,
  restores: RestoreUseCases,
  catalogue: CatalogueBackup,
  progress: BackupProgress,
): Handlers<typeof proto.BackupServiceDefinition> {
  return {
    readLog: async (request, stream, call) => {
      call.sendHeaders();
      const sink = { send: (part: LogPart) => stream.send({ content: partToProto(part) }) };
      await backups.readLog(call.caller, request, sink, call.signal);
    },
    getBackupStatus: (_, { caller }) => progress.status(caller),
    recordBackup: async (request, { caller, signal }) => {
      await progress.recordCopy(caller, request, signal);
      return {};
    },
    readCatalogue: async (_, stream, call) => {
      call.sendHeaders();
      const json = Buffer.from(JSON.stringify(await catalogue.read(call.caller)));
      for (let at = 0; at < json.byteLength; at += LIMITS.snapshotChunkBytes) {
        const end = at + LIMITS.snapshotChunkBytes;
        await stream.send({ chunk: json.subarray(at, end), last: end >= json.byteLength });
      }
    },
    restoreLog: async (stream, { caller, signal }) => {
      const source = {
        receive: (onPart: (part: CopyPart) => Promise<void>) =>
          stream.receive(({ content }) => onPart(copyFromProto(content))),
      };
      const { incarnation } = await restores.restoreLog(caller, source, signal);
      await stream.send({ incarnation });
    },
  };
}

function streamChangeOf({ stream, settings }: proto.SetStreamRequest): Parameters<StreamUseCases['change']>[1] {
  if (settings === undefined) throw invalidArgument('settings: specify a setting to change');
  return { stream, changes: changesFromProto(settings), validation: validationFromProto(settings) };
}

/** A value of 0 leaves the setting unchanged. */
function changesFromProto(settings: proto.StreamSettings): SettingsChanges {
  const { maxEvents, maxBytes, maxAgeMs, keepUnfinished } = settings;
  const history = HISTORIES.find((each) => each === settings.history);
  if (settings.history && !history) throw invalidArgument('settings.history: must be "complete" or "partial"');
  const { UNSPECIFIED, ON, OFF, DEFAULT } = KeepUnfinished;
  if (![UNSPECIFIED, ON, OFF, DEFAULT].includes(keepUnfinished))
    throw invalidArgument(`settings.keep_unfinished: unknown value ${keepUnfinished}`);
  return {
    ...(maxEvents === 0 ? {} : { maxEvents }),
    ...(maxBytes === 0 ? {} : { maxBytes }),
    ...(maxAgeMs === 0 ? {} : { maxAgeMs }),
    ...(keepUnfinished === UNSPECIFIED ? {} : { keepUnfinished: keepUnfinishedFrom(keepUnfinished) }),
    ...(history && { history }),
  };
}

function validationFromProto({
  schemas,
  violationPolicy,
  writer,
}: proto.StreamSettings): ValidationChanges | undefined {
  const { UNSPECIFIED, REFUSE, DEAD_LETTER } = ViolationPolicy;
  if (![UNSPECIFIED, REFUSE, DEAD_LETTER].includes(violationPolicy))
    throw invalidArgument(`settings.violation_policy: unknown value ${violationPolicy}`);
  if (schemas.length === 0 && violationPolicy === UNSPECIFIED && writer === undefined) return undefined;
  return {
    schemas,
    ...(violationPolicy === UNSPECIFIED ? {} : { deadLetters: violationPolicy === DEAD_LETTER }),
    ...(writer && { writer: writer.producer }),
  };
}

function settingsToProto(settings: StreamInfo['settings'], validation: StreamInfo['validation']): proto.StreamSettings {
  const { maxEvents = NO_BOUND, maxBytes = NO_BOUND, maxAgeMs = NO_BOUND, history = '' } = settings;
  const { schemas = [], deadLetters = false, writer: producer } = validation ?? {};
  const writer = producer === undefined ? undefined : { producer };
  const violationPolicy = deadLetters ? ViolationPolicy.DEAD_LETTER : ViolationPolicy.REFUSE;
  const keepUnfinished = keepUnfinishedToProto(settings.keepUnfinished);
  return { maxEvents, maxBytes, maxAgeMs, keepUnfinished, history, schemas: [...schemas], violationPolicy, writer };
}

function infoToProto({
  settings,
  validation,
  firstId,
  lastId,
  retentionHold: hold,
  scheduledHoldId = '',
  ...info
}: StreamInfo): proto.StreamInfo {
  return {
    ...info,
    retentionHold: hold && {
      isWebhook: false,
      ...hold,
      group: hold.group ?? '',
      eventId: hold.eventId ?? '',
      state: hold.state ?? '',
    },
    scheduledHoldId,
    settings: settingsToProto(settings, validation),
    firstId: idToProto(firstId),
    lastId: idToProto(lastId),
  };
}

function entryToProto({ actorIds, ...entry }: StreamSummary): proto.StreamSummary {
  return { ...entry, actorIds: [...actorIds] };
}

function summaryToProto({ namespace, count, firstId, lastId }: NamespaceSummary): proto.NamespaceSummary {
  return { namespace, count, firstId: formatEventId(firstId), lastId: formatEventId(lastId) };
}

function tracedToProto({ id, parentId, type = '', ...event }: TracedEvent): proto.TracedEvent {
  return { ...event, id: formatEventId(id), parentId: idToProto(parentId), type };
}

function idToProto(id: EventId | undefined): string {
  return id === undefined ? '' : formatEventId(id);
}

function copyFromProto(content: proto.RestoreLogRequest['content']): CopyPart {
  switch (content?.$case) {
    case 'start':
      return { kind: 'start', ...content.value };
    case 'checkpoint':
      return { kind: 'checkpoint', piece: content.value };
    case 'records':
      return { kind: 'records', records: content.value.records };
    case 'end':
      return { kind: 'end' };
    default:
      throw invalidArgument('content: is missing or unsupported');
  }
}

function partToProto(part: LogPart): proto.ReadLogResponse['content'] {
  switch (part.kind) {
    case 'started': {
      const { kind: _, ...started } = part;
      return { $case: 'started', value: started };
    }
    case 'checkpoint':
      return { $case: 'checkpoint', value: part.piece };
    case 'records':
      return { $case: 'records', value: { records: [...part.records] } };
  }
}
