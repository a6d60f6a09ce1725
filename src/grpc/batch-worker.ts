import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { parentPort, workerData } from 'node:worker_threads';
import { FlotillaError, LIMITS, present } from '../base/index.js';
import type { LargeRequest } from '../rpc/index.js';
import { type AnyBatchRequest, decodeBatch, type WorkerLimits } from './decode-batch.js';

/** What the thread answers: an error is told by its code, which does not pass between threads otherwise. */
export interface BatchResult {
  /** Undefined where all of it is refused. */
  readonly request: AnyBatchRequest | undefined;
  readonly refusal: Pick<FlotillaError, 'code' | 'message'> | undefined;
}

/** The thread of large batches: `BatchThread` posts one job after another. Nothing else is loaded here. */
const port = present(parentPort, 'this file is a thread of its own');
const limits: WorkerLimits = workerData;

setFlagsFromString('--expose-gc');
const collectGarbage: () => void = runInNewContext('gc');

port.on('message', (job: LargeRequest) => {
  try {
    const { taken, ...request } = decodeBatch(job, limits);
    if (taken instanceof FlotillaError) refuse(taken, request);
    else answer({ request: { ...request, taken }, refusal: undefined }, taken?.body);
  } catch (error) {
    // A defect ends the thread, which tells of it.
    if (!(error instanceof FlotillaError)) throw error;
    refuse(error);
  }
  freeMemory();
});

/** What a large batch was made of: V8 would let several times as much pile up. Nobody waits for this thread now. */
function freeMemory(): void {
  const { used_heap_size: heapBytes, external_memory: otherBytes } = getHeapStatistics();
  if (heapBytes + otherBytes > LIMITS.batchThreadKeptBytes) collectGarbage();
}

function refuse({ code, message }: FlotillaError, request?: AnyBatchRequest): void {
  answer({ request, refusal: { code, message } });
}

function answer(result: BatchResult, body?: Uint8Array): void {
  // What the thread has made alone is handed over, not copied.
  const own = body !== undefined && body.byteLength === body.buffer.byteLength && body.buffer instanceof ArrayBuffer;
  port.postMessage(result, own ? [body.buffer] : []);
}
