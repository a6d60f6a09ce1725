import {
  type ErrorRecord,
  errorFromRecord,
  errorToRecord,
  FlotillaError,
  invalidArgument,
  LIMITS,
  present,
} from '../base/index.ts';
import { decodeScanned, inflate, type PackedBody, proto, scanMessage, varintOf } from '../codecs/index.ts';
import type { EventLimits } from '../event/index.ts';
import type { LargeRequest, LargeRequests } from '../grpc-transport/index.ts';
import { checkBatch } from '../service/index.ts';
import { type BatchRequest, contentFromProto } from './batch-mapping.ts';

const PRODUCE = '/flotilla.v1.EventService/Produce';

/** The requests that carry batches, by the path of their method. */
const REQUEST_TYPES = new Map<string, Parameters<typeof decodeScanned<AnyBatchRequest>>[0]>([
  ['/flotilla.v1.EventService/Append', proto.AppendRequest],
  [PRODUCE, proto.ProduceRequest],
  ['/flotilla.v1.EventService/Publish', proto.PublishRequest],
  ['/flotilla.v1.ImportService/AppendToImport', proto.AppendToImportRequest],
]);

export interface WorkerLimits {
  readonly event: EventLimits;
  readonly messageBytesMax: number;
}

export type AnyBatchRequest = (
  | proto.AppendRequest
  | proto.ProduceRequest
  | proto.PublishRequest
  | proto.AppendToImportRequest
) &
  Pick<BatchRequest, 'taken'>;

/** A large request, as plain data for a worker thread. */
export interface BatchTask {
  readonly request: LargeRequest;
  readonly limits: WorkerLimits;
}

export interface BatchResult {
  /** The request without its events. Absent if the whole call is rejected. */
  readonly request?: AnyBatchRequest;
  readonly taken?: PackedBody | undefined;
  /** An error object would lose its code between threads. */
  readonly refusal?: ErrorRecord;
}

/** Decodes a server's large batches through `run`, which calls {@link runBatchTask}, usually on a worker thread. */
export function largeBatches(limits: WorkerLimits, run: (task: BatchTask) => Promise<BatchResult>): LargeRequests {
  const decode = async (large: LargeRequest): Promise<AnyBatchRequest> => {
    const { request, taken, refusal } = await run({ request: large, limits });
    const error = refusal && errorFromRecord(refusal);
    if (request === undefined) throw present(error, 'decoding returned neither a request nor an error');
    return { taken: error ?? taken, ...request };
  };
  return { takes: carriesBatch, refused: rejectedBatch, decode };
}

export function runBatchTask(task: BatchTask): BatchResult {
  try {
    const { taken, ...request } = decodeBatch(task.request, task.limits);
    if (taken instanceof FlotillaError) return { request, refusal: errorToRecord(taken) };
    return { request, taken };
  } catch (error) {
    if (!(error instanceof FlotillaError)) throw error;
    return { refusal: errorToRecord(error) };
  }
}

function carriesBatch(path: string): boolean {
  return REQUEST_TYPES.has(path);
}

/**
 * Decodes and validates a large request, as the event loop does for a small one. Returns the request with the
 * validation result in place of its events. Throws if the error cannot be attributed to a single batch.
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
    const type = present(REQUEST_TYPES.get(path), 'the method carries a batch');
    const request = decodeScanned<AnyBatchRequest>(type, plain);
    const taken = checkBatch(contentFromProto(request), limits.event);
    return { ...request, events: [], packed: undefined, taken };
  } catch (error) {
    const rejection = error instanceof FlotillaError ? rejectedBatch(path, plain, error) : undefined;
    if (rejection === undefined) throw error;
    return rejection;
  }
}

/**
 * Builds a placeholder for a rejected batch of a Produce stream. It keeps the request id, so other batches are
 * unaffected. Returns undefined for a malformed message, because the rest of the stream cannot be trusted either.
 */
export function rejectedBatch(path: string, bytes: Uint8Array, error: FlotillaError): AnyBatchRequest | undefined {
  if (path !== PRODUCE || error.reason === 'MALFORMED_MESSAGE') return undefined;
  const requestId = varintOf(bytes, REQUEST_ID).toString();
  return {
    requestId,
    stream: '',
    events: [],
    packed: undefined,
    producer: undefined,
    conditions: [],
    idempotencyKey: '',
    contentDigest: undefined,
    job: undefined,
    versions: undefined,
    taken: error,
  };
}

/** The field number of `request_id`. */
const REQUEST_ID = 1;
