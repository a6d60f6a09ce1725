import { FlotillaError, invalidArgument, LIMITS } from '../base/index.js';
import type { EventLimits } from '../event/index.js';
import type { LargeRequest } from '../rpc/index.js';
import { checkBatch } from '../service/index.js';
import { decodeScanned, inflate, isMalformed, proto, scanMessage, varintOf } from '../wire/index.js';
import { type BatchRequest, contentFromProto } from './batch-mapping.js';

/** Requests that carry batches. */
const APPEND = '/flotilla.v1.EventService/Append';
const PRODUCE = '/flotilla.v1.EventService/Produce';
const PUBLISH = '/flotilla.v1.EventService/Publish';

export interface WorkerLimits {
  readonly event: EventLimits;
  readonly messageBytesMax: number;
}

export type AnyBatchRequest = (proto.AppendRequest | proto.ProduceRequest | proto.PublishRequest) &
  Pick<BatchRequest, 'taken'>;

export function carriesBatch(path: string): boolean {
  return path === APPEND || path === PRODUCE || path === PUBLISH;
}

/**
 * Does for one large request what else the event loop does for a small one: returns it without its events, and with
 * what came of them. Throws where nothing of it can be told.
 */
export function decodeBatch({ path, schema, bytes, compression }: LargeRequest, limits: WorkerLimits): AnyBatchRequest {
  const plain = compression === undefined ? bytes : inflate(compression, bytes, limits.messageBytesMax);
  if (plain === undefined) {
    throw new FlotillaError(
      'MESSAGE_TOO_LARGE',
      `the decompressed message exceeds this node's limit of ${limits.messageBytesMax} bytes`,
    );
  }
  try {
    if (scanMessage(schema, plain, LIMITS.batchRequestFields) === undefined) {
      throw invalidArgument(`the request has more than ${LIMITS.batchRequestFields} fields`);
    }
    const type = path === APPEND ? proto.AppendRequest : path === PUBLISH ? proto.PublishRequest : proto.ProduceRequest;
    const request = decodeScanned<AnyBatchRequest>(type, plain);
    const taken = checkBatch(contentFromProto(request), limits.event);
    return { ...request, events: [], packed: undefined, taken };
  } catch (error) {
    const told = error instanceof FlotillaError ? refusedBatch(path, plain, error) : undefined;
    if (told === undefined) throw error;
    return told;
  }
}

/**
 * What stands for a batch of a Produce stream of which some value is refused: it has its number, and the other batches
 * are not touched. Undefined for bytes that are no message: then nothing is certain of what follows, either.
 */
export function refusedBatch(path: string, bytes: Uint8Array, error: FlotillaError): AnyBatchRequest | undefined {
  if (path !== PRODUCE || isMalformed(error)) return undefined;
  const requestId = varintOf(bytes, REQUEST_ID).toString();
  return { requestId, stream: '', events: [], packed: undefined, producer: undefined, conditions: [], taken: error };
}

/** Number of its field. */
const REQUEST_ID = 1;
