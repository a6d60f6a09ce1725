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
} from '../../base/index.js';
import { NO_ROW, NumberRows } from './producer-rows.js';

/** The encoded events of one batch; PackedBody of src/wire is one. */
export interface BatchBody {
  readonly body: Uint8Array;
  /** Number of events. */
  readonly count: number;
  /** CRC-32 of body. */
  readonly checksum: number;
}

/** A batch that a producer has in the stream. */
export interface KnownBatch {
  /** Number of events. */
  readonly count: number;
  readonly firstCounter: Counter;
  /** The node that took it in. */
  readonly actor: ActorId;
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * Length and CRC-32 of its plain body: with the count, what tells it from another batch. A length of 0 where the
   * body is not what the producer has sent: then only the count does.
   */
  readonly bodyLength: number;
  readonly bodyChecksum: number;
}

// The columns of a row.
const FIRST_COUNTER = 0;
const INDEX = 1;
const TERM = 2;
const COUNT = 3;
const ACTOR = 4;
const BODY_LENGTH = 5;
const BODY_CHECKSUM = 6;
/** The row of the batch behind this one; behind a producer's last batch comes its oldest. */
const NEXT = 7;

/**
 * The remembered batches of all producers of a stream. Those of one producer form a ring, and the producer knows the
 * row of its last batch.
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
   * Adds a batch behind `last`, the last one of its producer or NO_ROW, and returns the batch's row. Where `isFull`, it
   * takes the place of the producer's oldest.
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

  /** The batch `steps` behind the oldest one of the producer that has `last` as its last batch. */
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

  /** The record in which a batch stands. */
  indexOf(row: number): LogIndex {
    return logIndex(this.rows.get(row, INDEX));
  }

  /** Forgets all batches of the producer that has `last` as its last batch. */
  release(last: number): void {
    this.rows.release(this.rows.get(last, NEXT), last);
  }

  /** Writes the producer's batches, the oldest first. */
  encode(last: number, sink: ByteSink): void {
    let row = last;
    do {
      row = this.rows.get(row, NEXT);
      for (let column = FIRST_COUNTER; column <= BODY_LENGTH; column++) sink.varint(this.rows.get(row, column));
      sink.uint32(this.rows.get(row, BODY_CHECKSUM));
    } while (row !== last);
  }

  /** The same batches, to be encoded while others come. */
  copyToEncode(): KnownBatches {
    return new KnownBatches(this.rows.copyToRead());
  }

  /** Reads one of them, and adds it behind `last`. */
  decode(last: number, source: ByteSource): number {
    const row = this.addRow(last);
    for (let column = FIRST_COUNTER; column <= BODY_LENGTH; column++) this.rows.set(row, column, source.varint());
    this.rows.set(row, BODY_CHECKSUM, source.uint32());
    return row;
  }
}
