import { invalidArgument } from '../base/index.ts';
import { EncodedMessage, eventToProto, type proto, receiptToProto, rejectSeconds } from '../codecs/index.ts';
import { formatEventId } from '../event/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import {
  type Consistency,
  type EventUseCases,
  labelChecksFrom,
  type ReadPart,
  type ReadRequest,
  type ReadSink,
} from '../service/index.ts';
import { batchFromProto, contentFromProto, numberedFromProto, produceResponseToProto } from './batch-mapping.ts';

/** Implements proto/flotilla/v1/event_service.proto. */
export function eventHandlers(events: EventUseCases): Handlers<typeof proto.EventServiceDefinition> {
  return {
    append: async (request, call) => ({
      receipt: receiptToProto(await events.append(call.caller, batchFromProto(request, call))),
    }),
    publish: async (request, { caller }) => {
      const { stream, versions } = request;
      const content = contentFromProto(request);
      return { nodes: await events.publish(caller, { stream, content, ...labelChecksFrom(versions) }) };
    },
    produce: (stream, call) =>
      events.produce(call.caller, {
        receive: (onBatch) => stream.receive((request) => onBatch(numberedFromProto(request, call))),
        answer: (answer) => stream.send(produceResponseToProto(answer)),
      }),
    read: (request, stream, call) => {
      const sink: ReadSink = {
        send: (part) => stream.send({ content: partToProto(part) }),
        whenOpen: () => stream.whenOpen(),
        encoded: { format: 'protobuf', send: ({ bytes }) => stream.send(new EncodedReadResponse(bytes)) },
      };
      return events.readInto(call.caller, readFromProto(request), sink, call.signal);
    },
    get: async (request, { caller, signal }) => ({ event: eventToProto(await events.get(caller, request, signal)) }),
    findReceipt: async (request, { caller, signal }) => {
      const receipt = await events.findReceipt(caller, request, signal);
      return { receipt: receipt && receiptToProto(receipt) };
    },
    openProducer: async (request, { caller }) => {
      const { id, epoch, sequence, incarnation } = await events.openProducer(caller, request);
      return { producerId: id, epoch, lastSequence: sequence, incarnation };
    },
  };
}

/** A pre-encoded response with plain events. */
class EncodedReadResponse extends EncodedMessage implements proto.ReadResponse {
  readonly content = undefined;
}

/** Indexed by the protocol's enum values. */
const CONSISTENCIES: readonly (Consistency | undefined)[] = [undefined, 'confirmed', 'local'];

/** Throws INVALID_ARGUMENT for an unknown consistency or a timestamp in seconds. */
export function readFromProto(request: proto.ReadRequest): ReadRequest {
  const consistency = CONSISTENCIES[request.consistency];
  if (!(request.consistency in CONSISTENCIES))
    throw invalidArgument(`consistency: ${request.consistency} is unknown; use 0, 1 (confirmed) or 2 (local)`);
  const { glob, filter, untilMs } = request;
  rejectSeconds(request.sinceMs, 'since_ms');
  rejectSeconds(untilMs, 'until_ms');
  return {
    ...request,
    filter: glob === '' ? (filter ?? {}) : { ...filter, globs: [glob, ...(filter?.globs ?? [])] },
    untilMs: untilMs || undefined,
    consistency,
  };
}

export function partToProto(part: ReadPart): proto.ReadResponse['content'] {
  switch (part.kind) {
    case 'started': {
      const { incarnation, endId, confirmed, firstCounter, erasureGeneration, partialHistory = false } = part;
      const id = endId === undefined ? '' : formatEventId(endId);
      const { found, maySave: maySaveSnapshot = false, generation: snapshotGeneration = 0 } = part.snapshot ?? {};
      const snapshot = found && {
        firstCounter: found.firstCounter,
        lastId: formatEventId(found.lastId),
        state: found.state,
      };
      const targets = part.targets && { ...part.targets, replicas: [...part.targets.replicas] };
      return {
        $case: 'started',
        value: {
          incarnation,
          endId: id,
          confirmed,
          firstCounter,
          partialHistory,
          snapshot,
          targets,
          maySaveSnapshot,
          snapshotGeneration,
          erasureGeneration,
          checksTags: part.checksTags ?? false,
        },
      };
    }
    case 'events':
      return { $case: 'events', value: { events: part.events.map(eventToProto) } };
    case 'batches':
      return { $case: 'batches', value: { batches: [...part.batches] } };
    case 'gathered':
      return { $case: 'gathered', value: { gathered: [...part.gathered] } };
    case 'rows':
      return { $case: 'rows', value: part.rows };
    case 'non-durable': {
      const { events, dropped } = part;
      return { $case: 'nonDurable', value: { events: events.map(eventToProto), dropped } };
    }
    case 'caught-up':
      return { $case: 'caughtUp', value: {} };
    case 'checkpoint':
      return { $case: 'checkpointId', value: formatEventId(part.id) };
  }
}
