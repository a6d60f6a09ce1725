/** The tasks of a worker thread. `ThreadPool` calls them by name. */
import { getHeapStatistics } from 'node:v8';
import { Tinypool } from 'tinypool';
import { LIMITS } from '../../base/index.ts';
import { runScan, type ScanTask } from '../../codecs/index.ts';
import type { BatchTask } from '../../grpc/decode-batch.ts';
import { collectGarbage } from '../../platform/index.ts';

/** Completes as soon as a thread has loaded this module. */
export function start(): boolean {
  return true;
}

export function scan(task: ScanTask): unknown {
  const result = runScan(task);
  return moved(result, [result.input, ...result.chunks.map(({ bytes }) => bytes)]);
}

export async function decode(task: BatchTask): Promise<unknown> {
  // Threads that only scan start faster without this module.
  const { runBatchTask } = await import('../../grpc/decode-batch.ts');
  const result = runBatchTask(task);
  setImmediate(freeMemory);
  const body = result.taken?.body;
  const isOwn = body?.buffer === task.request.bytes.buffer || body?.byteLength === body?.buffer.byteLength;
  return moved(result, body !== undefined && isOwn ? [body] : []);
}

/** Wraps a result so that these buffers are transferred instead of copied. */
function moved(result: unknown, views: readonly Uint8Array[]): unknown {
  const movable = { [Tinypool.transferableSymbol]: views.map(({ buffer }) => buffer), [Tinypool.valueSymbol]: result };
  return Tinypool.move(movable as unknown as Parameters<typeof Tinypool.move>[0]);
}

/** Forces a garbage collection, because V8 would let the garbage of several large batches accumulate. */
function freeMemory(): void {
  const { used_heap_size: heapBytes, external_memory: otherBytes } = getHeapStatistics();
  if (heapBytes + otherBytes > LIMITS.threadKeptBytes) collectGarbage();
}
