import { FlotillaError, invalidArgument } from '../base/index.ts';
import {
  conditionsFromProto,
  failureToProto,
  newEventFromProto,
  type PackedBody,
  type proto,
  receiptToProto,
  stampFromProto,
} from '../codecs/index.ts';
import {
  type Arrival,
  type BatchContent,
  firstSentAfter,
  labelChecksFrom,
  type NewBatch,
  type NumberedBatch,
  type ProduceAnswer,
} from '../service/index.ts';
import { isFirstOfUnnamed } from '../state-machines/stream/index.ts';

/** A request that carries a batch. */
export interface BatchRequest extends proto.AppendRequest {
  /** The result of validating the batch on a worker thread. If set, `events` is empty. */
  readonly taken?: PackedBody | FlotillaError | undefined;
}

/** Throws INVALID_ARGUMENT, or the validation error from the worker thread. */
export function batchFromProto(request: BatchRequest, arrival: Arrival): NewBatch {
  const { idempotencyKey, contentDigest, job } = request;
  const stamped = Object.assign(stampedFromProto(request, arrival), labelChecksFrom(request.versions));
  const batch = job === undefined ? stamped : { job, ...stamped };
  if (contentDigest === undefined) return idempotencyKey === '' ? batch : { idempotencyKey, ...batch };
  if (idempotencyKey === '') throw invalidArgument('content_digest: requires idempotency_key');
  return { idempotencyKey, contentDigest: contentDigest.checksum, ...batch };
}

function stampedFromProto(request: BatchRequest, arrival: Arrival): NewBatch {
  const { stream, producer } = request;
  const content = contentFromProto(request);
  const conditions = conditionsFromProto(request.conditions, 'client');
  if (producer === undefined) return { stream, content, conditions };
  const { incarnation, firstSentMsAgo } = producer;
  const stamp = stampFromProto(producer);
  const firstSentAfterMs = isFirstOfUnnamed(stamp) ? firstSentAfter(firstSentMsAgo, arrival) : undefined;
  return { stream, content, conditions, stamp, incarnation, firstSentAfterMs };
}

/** Throws INVALID_ARGUMENT if the content is malformed. */
export function contentFromProto({
  events,
  packed,
  taken,
}: Pick<BatchRequest, 'events' | 'packed' | 'taken'>): BatchContent {
  if (taken instanceof FlotillaError) throw taken;
  if (taken !== undefined) return { kind: 'checked', body: taken };
  if (packed === undefined)
    return {
      kind: 'events',
      events: events.map((message, position) => newEventFromProto(message, `events[${position}]`)),
    };
  if (events.length > 0) throw invalidArgument('events and packed: send one of them, not both');
  return { kind: 'packed', packed };
}

/** Maps one batch of a Produce stream. Errors are returned, not thrown, so that other batches are unaffected. */
export function numberedFromProto(
  request: proto.ProduceRequest & Pick<BatchRequest, 'taken'>,
  arrival: Arrival,
): NumberedBatch {
  const { requestId } = request;
  try {
    return { requestId, batch: batchFromProto(request, arrival) };
  } catch (error) {
    if (!(error instanceof FlotillaError)) throw error;
    return { requestId, batch: error };
  }
}

export function produceResponseToProto(answer: ProduceAnswer): proto.ProduceResponse {
  switch (answer.kind) {
    case 'receipt': {
      const { requestId, receipt } = answer;
      return { requestId, outcome: { $case: 'receipt', value: receiptToProto(receipt) } };
    }
    case 'failure':
      return {
        requestId: answer.requestId,
        outcome: { $case: 'failure', value: failureToProto(answer.failure) },
      };
    case 'leader': {
      const { actor, address, members, isThisNode } = answer;
      return {
        requestId: NO_REQUEST,
        outcome: { $case: 'leader', value: { actorId: actor, address, members: [...members], isThisNode } },
      };
    }
  }
}

/** The request id of responses that do not refer to a batch. */
const NO_REQUEST = '0';
