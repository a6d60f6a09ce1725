import { type ErrorCode, type FlotillaError, LIMITS } from '../../base/index.ts';
import type { LogRecord, PackedBody } from '../../codecs/index.ts';
import type { BatchHeader, ProducerStamp } from '../../event/index.ts';
import {
  decodeOpenProducer,
  FIRST_NAMED_EPOCH,
  isFirstOfUnnamed,
  UNNAMED_EPOCH,
} from '../../state-machines/stream/index.ts';
import type { OpenedProducer } from '../../stream/index.ts';
import { Violation } from './violation.ts';

/** The error codes for a producer's epoch or sequence. */
export const SEQUENCE_REJECTIONS: ReadonlySet<ErrorCode> = new Set([
  'PRODUCER_EXPIRED',
  'PRODUCER_FENCED',
  'SEQUENCE_GAP',
  'SEQUENCE_REUSED',
]);

interface Producer {
  epoch: number;
  /** The epochs that have been granted to a client. */
  readonly held: Set<number>;
  /** The body checksums of its batches, in sequence order. */
  readonly batches: number[];
}

/**
 * Derives producer state from the committed records alone, and checks responses to producers against it. A producer's
 * sequences must have no gaps or duplicates, and no batch of an old epoch may follow the opening of a new one.
 */
export class ProducerHistory {
  private readonly producers = new Map<number, Producer>();
  private readonly ids = new Map<string, number>();

  opened({ payload }: LogRecord): void {
    const { id, name } = decodeOpenProducer(payload);
    const known = this.producers.get(this.ids.get(name) ?? 0);
    if (known !== undefined) {
      known.epoch++;
      return;
    }
    this.producers.set(id, { epoch: FIRST_NAMED_EPOCH, held: new Set(), batches: [] });
    this.ids.set(name, id);
  }

  appended(header: BatchHeader): void {
    const { producer: id, epoch, sequence, bodyChecksum } = header;
    if (isFirstOfUnnamed(header))
      this.producers.getOrInsert(id, { epoch: UNNAMED_EPOCH, held: new Set(), batches: [] });
    const producer = this.of(id);
    if (epoch !== producer.epoch)
      throw new Violation(
        'a fenced producer appends nothing',
        `${id} has epoch ${producer.epoch}, but a batch of epoch ${epoch} is committed`,
      );
    if (sequence !== producer.batches.length + 1)
      throw new Violation(
        "a producer's batches are stored once and in order",
        `batch ${sequence} of ${id} is committed after batch ${producer.batches.length}`,
      );
    producer.batches.push(bodyChecksum);
  }

  batchesOf(id: number): number {
    return this.producers.get(id)?.batches.length ?? 0;
  }

  /** Checks the response to opening a producer. `before` is its number of committed batches at the request. */
  checkOpenResponse({ id, epoch, sequence }: OpenedProducer, before: number): void {
    const producer = this.of(id);
    if (producer.held.has(epoch))
      throw new Violation('an epoch has one holder', `two producers were granted epoch ${epoch} of ${id}`);
    producer.held.add(epoch);
    if (epoch > producer.epoch || sequence > producer.batches.length || sequence < before)
      throw new Violation(
        'producer responses reflect committed state',
        `${id} has epoch ${producer.epoch} and ${producer.batches.length} committed batches, but received epoch ` +
          `${epoch} and sequence ${sequence}; ${before} batches were committed before the request`,
      );
  }

  /** Checks a rejection. `before` is the producer's number of committed batches when this one was sent. */
  refused(
    { producer: id, epoch, sequence }: ProducerStamp,
    { checksum }: PackedBody,
    { code }: FlotillaError,
    before: number,
  ): void {
    const what = `${id} received ${code} for batch ${sequence} of epoch ${epoch}`;
    // An unnamed producer registers with its first batch, so its later batches are rejected until then.
    const isEarly = epoch === UNNAMED_EPOCH && sequence > 1 && before === 0;
    if (isEarly && (code === 'PRODUCER_EXPIRED' || code === 'SEQUENCE_GAP')) return;
    const producer = this.of(id);
    const isRemembered = sequence > producer.batches.length - LIMITS.producerBatches;
    if (code === 'PRODUCER_EXPIRED' && isRemembered) throw new Violation('producer state is retained', what);
    if (code === 'PRODUCER_FENCED' && epoch >= producer.epoch)
      throw new Violation('rejections reflect committed state', `${what}; its epoch is ${producer.epoch}`);
    if (code === 'SEQUENCE_GAP' && sequence <= before + 1)
      throw new Violation('rejections reflect committed state', `${what}; ${before} batches were already committed`);
    const there = producer.batches[sequence - 1];
    if (code === 'SEQUENCE_REUSED' && (there === undefined || there === checksum))
      throw new Violation(
        'rejections reflect committed state',
        `${what}; ${there === undefined ? 'no such batch' : 'the same batch'} is committed`,
      );
  }

  private of(id: number): Producer {
    const producer = this.producers.get(id);
    if (producer === undefined)
      throw new Violation('producer responses reflect committed state', `${id} was never opened`);
    return producer;
  }
}
