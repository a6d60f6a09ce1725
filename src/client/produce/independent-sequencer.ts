import type { proto } from '../../codecs/index.ts';
import type { Batch } from './batch.ts';
import { ProducerIdentity } from './producer-identity.ts';
import type { Sequencer } from './sequencer.ts';

/**
 * Assigns sequence numbers so that any batch can be rejected without affecting the others. Uses a pool of unnamed
 * producer identities, each with at most one batch in flight.
 */
export class IndependentSequencer implements Sequencer {
  readonly isNamed = false;
  readonly isOrdered = false;
  readonly hasUnsettled = false;
  readonly lastSettled = 0;
  /** Identities with no batch in flight. */
  private readonly idle: ProducerIdentity[] = [];

  stamp(batch: Batch): proto.ProducerStamp {
    if (batch.number === undefined) {
      const identity = this.idle.pop() ?? ProducerIdentity.unnamed();
      batch.number = { identity, sequence: ++identity.lastSequence };
    }
    return batch.number.identity.stamp(batch.number.sequence);
  }

  settle({ number }: Batch, incarnation: string): void {
    if (number === undefined) return;
    number.identity.incarnation = incarnation;
    this.idle.push(number.identity);
  }

  hasEarlier(): boolean {
    return false;
  }

  /**
   * If the batch was resent, its identity is discarded, because a delayed attempt could still take a sequence number
   * that has been reused for other events.
   */
  skip(batch: Batch): void {
    const { number, wasRepeated } = batch;
    batch.number = undefined;
    if (number === undefined || wasRepeated) return;
    number.identity.lastSequence = number.sequence - 1;
    this.idle.push(number.identity);
  }

  closeGap(): void {
    // Batches do not depend on each other, so there are no gaps.
  }

  resetIdentity(): void {
    this.idle.length = 0;
  }

  abandon(): void {
    // The identities of abandoned batches are not in the idle pool, so they are never reused.
  }
}
