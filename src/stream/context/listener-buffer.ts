import { LIMITS } from '../../base/index.ts';
import type { StoredBatch } from '../../event/index.ts';

/** A non-durable batch that some listeners have not read yet. */
export interface BufferedBatch {
  readonly batch: StoredBatch;
  readonly listeners: Set<{ miss(buffered: BufferedBatch): void }>;
}

/**
 * Buffers non-durable batches for the listeners of all streams on this node. Each batch is held once and the oldest is
 * evicted first, so memory stays bounded however many or slow the listeners are.
 */
export class ListenerBuffer {
  private readonly held = new Set<BufferedBatch>();
  private bytes = 0;

  add(buffered: BufferedBatch): void {
    this.held.add(buffered);
    this.bytes += weightOf(buffered);
    for (const oldest of this.held) {
      if (this.bytes <= LIMITS.listenerBufferBytes || oldest === buffered) return;
      for (const listener of oldest.listeners) listener.miss(oldest);
      this.remove(oldest);
    }
  }

  /** Removes a batch that no listener is waiting for. */
  remove(buffered: BufferedBatch): void {
    if (this.held.delete(buffered)) this.bytes -= weightOf(buffered);
  }
}

/** The approximate memory overhead of a batch, excluding its body. */
const BATCH_OVERHEAD_BYTES = 1024;

function weightOf({ batch }: BufferedBatch): number {
  return batch.body.byteLength + BATCH_OVERHEAD_BYTES;
}
