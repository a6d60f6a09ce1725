import { LIMITS } from '../base/index.js';
import type { StoredBatch } from '../event/index.js';

/** A batch that is not stored, and that some have still to take. */
export interface Unheard {
  readonly batch: StoredBatch;
  readonly listeners: Set<{ miss(unheard: Unheard): void }>;
}

/**
 * What waits at this node for those who listen, to whichever stream. Each batch is there once, and the oldest gives
 * way: so neither many who listen nor slow ones take more memory than this.
 */
export class UnheardBatches {
  private readonly held = new Set<Unheard>();
  private bytes = 0;

  add(unheard: Unheard): void {
    this.held.add(unheard);
    this.bytes += weightOf(unheard);
    for (const oldest of this.held) {
      if (this.bytes <= LIMITS.unheardBytes || oldest === unheard) return;
      for (const listener of oldest.listeners) listener.miss(oldest);
      this.remove(oldest);
    }
  }

  /** Nobody waits for it any more. */
  remove(unheard: Unheard): void {
    if (this.held.delete(unheard)) this.bytes -= weightOf(unheard);
  }
}

/** What a batch takes beside its body, about. */
const BATCH_OVERHEAD_BYTES = 1024;

function weightOf({ batch }: Unheard): number {
  return batch.body.byteLength + BATCH_OVERHEAD_BYTES;
}
