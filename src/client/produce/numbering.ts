import type { FlotillaError } from '../../base/index.js';
import { plainChecksumOf, plainLengthOf } from '../../event/index.js';
import type { PackedBody, proto } from '../../wire/index.js';
import type { Batch } from './batch.js';
import type { PendingBatches } from './pending-batches.js';
import { type BatchNumber, ProducerIdentity } from './producer-identity.js';

/** Under which numbers batches are sent. */
export interface Numbering {
  readonly isNamed: boolean;
  /** Nothing may overtake what has to be sent again. */
  readonly isOrdered: boolean;
  /** Batches were given up: until the order is certain again, batches go one at a time. */
  readonly hasUnsettled: boolean;
  /** The sequence of the last batch that is known to be in the stream. */
  readonly lastSettled: number;
  /** A batch is about to be sent: gives it a number if it has none. Returns its stamp. */
  stamp(batch: Batch): proto.ProducerStamp;
  /** The stream has a batch of this number: this one, or other events of a named producer that were given up. */
  settle(batch: Batch, incarnation: string): void;
  /** Whether a batch before this one has no answer yet: without it this one can't go in. */
  hasEarlier(batch: Batch): boolean;
  /** The batch was certainly not appended, and is not sent again under its number. */
  skip(batch: Batch, errorFor: (batch: Batch) => FlotillaError): void;
  /** Nothing is in flight any more after a {@link skip}: batches that are still behind the gap lose their numbers. */
  closeGap(errorFor: (batch: Batch) => FlotillaError): void;
  /** Goes on as a producer without a name that has never seen the stream. */
  beginAnew(): void;
  /** Batches are given up. */
  giveUp(batches: readonly Batch[]): void;
}

/**
 * Numbers for batches that keep their order. The stream takes the batches of a producer in the order of their numbers
 * and without gaps, so:
 *
 * - A batch that may be in the stream keeps its number until that is settled.
 * - Where a batch was certainly not appended and is not sent again, none behind it was, and none will be under its old
 *   number: they get others. A producer without a name becomes a new one then, so that no attempt that is still on its
 *   way anywhere can take a number of it.
 * - A named producer can't become another one. Its batches that are given up while they may be in the stream leave
 *   their numbers unsettled: what is appended next gets these numbers, one at a time.
 */
export class OrderedNumbering implements Numbering {
  readonly isOrdered = true;
  lastSettled: number;
  readonly isNamed: boolean;
  private identity: ProducerIdentity;
  private readonly pending: PendingBatches;
  /** What was given up under a named producer's numbers. */
  private readonly unsettled = new Map<number, PackedBody>();

  constructor(identity: ProducerIdentity, pending: PendingBatches) {
    this.isNamed = identity.isOpened;
    this.identity = identity;
    this.pending = pending;
    this.lastSettled = identity.lastSequence;
  }

  get hasUnsettled(): boolean {
    // The stream keeps no order between the batches of a former identity and those of this one.
    const { identity = this.identity } = this.pending.first?.number ?? {};
    return this.unsettled.size > 0 || identity !== this.identity;
  }

  stamp(batch: Batch): proto.ProducerStamp {
    batch.number ??= { identity: this.identity, sequence: ++this.identity.lastSequence };
    const { identity, sequence } = batch.number;
    const before = this.unsettled.get(sequence);
    if (before !== undefined && isSame(before, batch.packed)) batch.maybeProposed = true;
    return identity.stamp(sequence);
  }

  settle({ number }: Batch, incarnation: string): void {
    if (number === undefined) return;
    if (number.identity.incarnation === '') number.identity.incarnation = incarnation;
    if (number.identity !== this.identity) return;
    this.unsettled.delete(number.sequence);
    this.lastSettled = Math.max(this.lastSettled, number.sequence);
  }

  hasEarlier({ number }: Batch): boolean {
    return this.pending.numbered().some((other) => isBehind(number, other.number));
  }

  /** The batches behind it get new numbers. */
  skip(batch: Batch, errorFor: (batch: Batch) => FlotillaError): void {
    const { number } = batch;
    if (number === undefined) return;
    batch.number = undefined;
    if (this.isNamed) this.identity.lastSequence = Math.min(this.identity.lastSequence, number.sequence - 1);
    else if (number.identity === this.identity) this.identity = ProducerIdentity.unnamed(this.identity.incarnation);
    for (const other of this.pending.numbered().filter((each) => isBehind(each.number, number))) {
      if (this.isNamed && other.maybeProposed) {
        this.pending.reject(other, errorFor(other));
      } else if (!this.isNamed || other.requestId === 0) {
        // One of a named producer that is under way is told of the gap, and gets its new number then.
        other.number = undefined;
        other.maybeProposed = false;
      }
    }
  }

  closeGap(errorFor: (batch: Batch) => FlotillaError): void {
    for (const batch of this.pending.numbered()) {
      const { number } = batch;
      if (number === undefined || number.sequence <= number.identity.lastSequence) continue;
      if (batch.maybeProposed) this.pending.reject(batch, errorFor(batch));
      else batch.number = undefined;
    }
  }

  beginAnew(): void {
    this.identity = ProducerIdentity.unnamed();
  }

  /**
   * Those of a named producer that may be in the stream leave their numbers unsettled; a producer
   * without a name goes on as another one.
   */
  giveUp(batches: readonly Batch[]): void {
    for (const { number, maybeProposed, packed } of batches) {
      if (number?.identity !== this.identity) continue;
      if (!this.isNamed) {
        this.identity = ProducerIdentity.unnamed(this.identity.incarnation);
        return;
      }
      if (maybeProposed) this.unsettled.set(number.sequence, packed);
      this.identity.lastSequence = Math.min(this.identity.lastSequence, number.sequence - 1);
    }
  }
}

/** Whether the same producer has given both, `one` later. */
function isBehind(one: BatchNumber | undefined, other: BatchNumber | undefined): boolean {
  return one !== undefined && one.identity === other?.identity && one.sequence > other.sequence;
}

function isSame(one: PackedBody, other: PackedBody): boolean {
  return (
    one.count === other.count &&
    plainChecksumOf(one.body, one.checksum) === plainChecksumOf(other.body, other.checksum) &&
    plainLengthOf(one.body) === plainLengthOf(other.body)
  );
}
