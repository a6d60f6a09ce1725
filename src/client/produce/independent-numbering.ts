import type { proto } from '../../wire/index.js';
import type { Batch } from './batch.js';
import type { Numbering } from './numbering.js';
import { ProducerIdentity } from './producer-identity.js';

/**
 * Numbers for batches of which any may be refused without the others: each is the only one under way of a producer
 * without a name, of which there are as many as batches at once.
 */
export class IndependentNumbering implements Numbering {
  readonly isNamed = false;
  readonly isOrdered = false;
  readonly hasUnsettled = false;
  readonly lastSettled = 0;
  /** Producers without a batch. */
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

  /** An attempt that is still on its way anywhere must not take a number of other events: its producer is given up. */
  skip(batch: Batch): void {
    const { number, wasRepeated } = batch;
    batch.number = undefined;
    if (number === undefined || wasRepeated) return;
    number.identity.lastSequence = number.sequence - 1;
    this.idle.push(number.identity);
  }

  closeGap(): void {
    // No batch is behind another one.
  }

  beginAnew(): void {
    this.idle.length = 0;
  }

  giveUp(): void {
    // Their producers are in no list.
  }
}
