import {
  type ActorId,
  actorId,
  type ByteSink,
  type ByteSource,
  type Counter,
  counter,
  type LogIndex,
  logIndex,
  type Term,
  term as termOf,
} from '../../base/index.ts';
import { plainChecksumOf, plainLengthOf } from '../../event/index.ts';
import { NO_ROW, NumberRows } from './producer-rows.ts';

/** The encoded events of one batch. `PackedBody` in src/codecs satisfies it. */
export interface BatchBody {
  readonly body: Uint8Array;
  /** Number of events. */
  readonly count: number;
  /** CRC-32 of body. */
  readonly checksum: number;
}

/** An appended batch that is remembered for deduplication. */
export interface KnownBatch {
  /** Number of events. */
  readonly count: number;
  readonly firstCounter: Counter;
  /** The node that accepted the batch. */
  readonly actor: ActorId;
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * The length and CRC-32 of the uncompressed body, which identify the batch together with `count`. The length is 0 if
   * the stored body differs from the one that the producer sent. Only `count` is compared then.
   */
  readonly bodyLength: number;
  readonly bodyChecksum: number;
}

export function isSameBatch(batch: KnownBatch, { count, body, checksum }: BatchBody): boolean {
  if (batch.bodyLength === 0) return batch.count === count;
  return (
    batch.count === count &&
    batch.bodyLength === plainLengthOf(body) &&
    batch.bodyChecksum === plainChecksumOf(body, checksum)
  );
}

// The columns of a row.
const FIRST_COUNTER = 0;
const INDEX = 1;
const TERM = 2;
const COUNT = 3;
const ACTOR = 4;
const BODY_LENGTH = 5;
const BODY_CHECKSUM = 6;
/** The row of the producer's next batch. The last batch links back to the oldest. */
const NEXT = 7;

/**
 * The remembered batches of all producers of a stream. Each producer's batches form a circular list, and the producer
 * stores the row of its last batch.
 */
export class KnownBatches {
  private readonly rows: NumberRows;

  constructor(rows = new NumberRows()) {
    this.rows = rows;
  }

  get usedRows(): number {
    return this.rows.usedRows;
  }

  /**
   * Adds a batch after `last`, which is the row of the producer's last batch or NO_ROW, and returns the new row. If
   * `isFull`, it overwrites the producer's oldest batch.
   */
  add(last: number, batch: KnownBatch, isFull: boolean): number {
    const row = isFull ? this.rows.get(last, NEXT) : this.addRow(last);
    this.rows.set(row, FIRST_COUNTER, batch.firstCounter);
    this.rows.set(row, INDEX, batch.index);
    this.rows.set(row, TERM, batch.term);
    this.rows.set(row, COUNT, batch.count);
    this.rows.set(row, ACTOR, batch.actor);
    this.rows.set(row, BODY_LENGTH, batch.bodyLength);
    this.rows.set(row, BODY_CHECKSUM, batch.bodyChecksum);
    return row;
  }

  private addRow(last: number): number {
    const row = this.rows.allocate();
    this.rows.set(row, NEXT, last === NO_ROW ? row : this.rows.get(last, NEXT));
    if (last !== NO_ROW) this.rows.set(last, NEXT, row);
    return row;
  }

  /** Returns the batch `steps` after the oldest one in the list that ends at row `last`. */
  fromOldest(last: number, steps: number): KnownBatch {
    let row = this.rows.get(last, NEXT);
    for (let step = 0; step < steps; step++) row = this.rows.get(row, NEXT);
    return {
      count: this.rows.get(row, COUNT),
      firstCounter: counter(this.rows.get(row, FIRST_COUNTER)),
      actor: actorId(this.rows.get(row, ACTOR)),
      index: logIndex(this.rows.get(row, INDEX)),
      term: termOf(this.rows.get(row, TERM)),
      bodyLength: this.rows.get(row, BODY_LENGTH),
      bodyChecksum: this.rows.get(row, BODY_CHECKSUM),
    };
  }

  /** The log index of the record that holds a batch. */
  indexOf(row: number): LogIndex {
    return logIndex(this.rows.get(row, INDEX));
  }

  /** Frees all batches in the list that ends at row `last`. */
  release(last: number): void {
    this.rows.release(this.rows.get(last, NEXT), last);
  }

  /** Writes a producer's batches, oldest first. */
  encode(last: number, sink: ByteSink): void {
    let row = last;
    do {
      row = this.rows.get(row, NEXT);
      for (let column = FIRST_COUNTER; column <= BODY_LENGTH; column++) sink.varint(this.rows.get(row, column));
      sink.uint32(this.rows.get(row, BODY_CHECKSUM));
    } while (row !== last);
  }

  /** Returns a copy that can be encoded while more batches are added. */
  copyToEncode(): KnownBatches {
    return new KnownBatches(this.rows.copyToRead());
  }

  /** Reads one batch, adds it after `last` and returns its row. */
  decode(last: number, source: ByteSource): number {
    const row = this.addRow(last);
    for (let column = FIRST_COUNTER; column <= BODY_LENGTH; column++) this.rows.set(row, column, source.varint());
    this.rows.set(row, BODY_CHECKSUM, source.uint32());
    return row;
  }
}
