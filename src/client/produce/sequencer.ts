import type { FlotillaError } from '../../base/index.ts';
import type { PackedBody, proto } from '../../codecs/index.ts';
import { plainChecksumOf, plainLengthOf } from '../../event/index.ts';
import type { Batch } from './batch.ts';
import type { PendingBatches } from './pending-batches.ts';
import { type BatchNumber, ProducerIdentity } from './producer-identity.ts';

/** Assigns producer identities and sequence numbers to batches. */
export interface Sequencer {
  readonly isNamed: boolean;
  /** Whether later batches must wait for a batch that is being retried. */
  readonly isOrdered: boolean;
  /** Whether abandoned batches have left the order uncertain. If so, batches are sent one at a time. */
  readonly hasUnsettled: boolean;
  /** The sequence number of the last batch known to be appended. */
  readonly lastSettled: number;
  /** Returns the stamp for a batch that is about to be sent, assigning a sequence number if it has none. */
  stamp(batch: Batch): proto.ProducerStamp;
  /**
   * Records that the stream has a batch with this sequence number: either this batch, or one that a named producer
   * abandoned earlier.
   */
  settle(batch: Batch, incarnation: string): void;
  /** Whether an earlier batch is still pending. This batch cannot be appended before it. */
  hasEarlier(batch: Batch): boolean;
  /** Releases the sequence number of a batch that was definitely not appended and will not be resent with it. */
  skip(batch: Batch, errorFor: (batch: Batch) => FlotillaError): void;
  /**
   * Clears the sequence numbers of the batches after the gap left by {@link skip}. Call it once nothing is in flight.
   */
  closeGap(errorFor: (batch: Batch) => FlotillaError): void;
  /** Switches to a new unnamed identity that is not tied to any incarnation of the stream. */
  resetIdentity(): void;
  /** Records that the batches were abandoned. */
  abandon(batches: readonly Batch[]): void;
}

/**
 * Assigns sequence numbers to batches that must stay in order. The stream accepts a producer's batches only in sequence
 * and without gaps, so:
 *
 * - A batch that may have been appended keeps its sequence number until its outcome is known.
 * - If a batch was definitely not appended and is not retried, no later batch can be appended with its old sequence
 *   number, so they are renumbered. An unnamed producer also switches to a new identity, so that a delayed attempt
 *   cannot take one of its sequence numbers.
 * - A named producer cannot change its identity. If it abandons batches that may have been appended, their sequence
 *   numbers remain unresolved. The next batches reuse these numbers, and are sent one at a time.
 */
export class OrderedSequencer implements Sequencer {
  readonly isOrdered = true;
  lastSettled: number;
  readonly isNamed: boolean;
  private identity: ProducerIdentity;
  private readonly pending: PendingBatches;
  /** The bodies of a named producer's abandoned batches, by unresolved sequence number. */
  private readonly unsettled = new Map<number, PackedBody>();

  constructor(identity: ProducerIdentity, pending: PendingBatches) {
    this.isNamed = identity.isOpened;
    this.identity = identity;
    this.pending = pending;
    this.lastSettled = identity.lastSequence;
  }

  get hasUnsettled(): boolean {
    // The stream does not order the batches of a former identity relative to those of the current identity.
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
    return this.pending.numbered().some((other) => isAfter(number, other.number));
  }

  /** Releases the batch's sequence number. Later batches are renumbered. */
  skip(batch: Batch, errorFor: (batch: Batch) => FlotillaError): void {
    const { number } = batch;
    if (number === undefined) return;
    batch.number = undefined;
    if (this.isNamed) this.identity.lastSequence = Math.min(this.identity.lastSequence, number.sequence - 1);
    else if (number.identity === this.identity) this.identity = ProducerIdentity.unnamed(this.identity.incarnation);
    for (const other of this.pending.numbered().filter((each) => isAfter(each.number, number))) {
      if (this.isNamed && other.maybeProposed) {
        this.pending.reject(other, errorFor(other));
      } else if (!this.isNamed || other.requestId === 0) {
        // A named producer's batch that is in flight is renumbered later, when it is rejected because of the gap.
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

  resetIdentity(): void {
    this.identity = ProducerIdentity.unnamed();
  }

  /**
   * For a named producer, marks the sequence numbers of batches that may have been appended as unresolved. An unnamed
   * producer switches to a new identity.
   */
  abandon(batches: readonly Batch[]): void {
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

/** Whether both numbers belong to the same identity and `one` comes after `other`. */
function isAfter(one: BatchNumber | undefined, other: BatchNumber | undefined): boolean {
  return one !== undefined && one.identity === other?.identity && one.sequence > other.sequence;
}

function isSame(one: PackedBody, other: PackedBody): boolean {
  return (
    one.count === other.count &&
    plainChecksumOf(one.body, one.checksum) === plainChecksumOf(other.body, other.checksum) &&
    plainLengthOf(one.body) === plainLengthOf(other.body)
  );
}
