import {
  asciiBytes,
  asciiText,
  ByteSink,
  ByteSource,
  LIMITS,
  type LogIndex,
  logIndex,
  present,
  type Work,
} from '../../base/index.ts';
import { type BatchHeader, DEAD_LETTERS_FLAG } from '../../event/index.ts';
import { type KnownBatch, KnownBatches } from './known-batches.ts';
import { NO_ROW, NumberRows, ProducerRows } from './producer-rows.ts';

/** A producer's state, apart from its batches. */
export interface ProducerState {
  /** A random id, chosen by the client or, for a named producer, by the leader that opened it. */
  readonly id: number;
  /** Empty for an unnamed producer, which registers with its first batch. */
  readonly name: string;
  readonly epoch: number;
  /** The id proposed by the last command that opened this producer, or 0 if it is unnamed. */
  readonly openedAs: number;
  /** The log time at which the producer last appended a batch or was opened. */
  readonly usedMs: number;
  /** The sequence number of the producer's last batch, or 0 if there is none. */
  readonly sequence: number;
}

/** The payload of a `producer` record, which opens a named producer or increments its epoch. */
export interface OpenProducer {
  /** The id to assign if the name is new. */
  readonly id: number;
  readonly name: string;
}

/** The producer state that the leader uses to deduplicate batches. See `StreamAdmission`. */
export interface KnownProducers {
  get(id: number): ProducerState | undefined;
  /** Returns the batch with this sequence if it is still remembered. */
  batch(id: number, sequence: number): KnownBatch | undefined;
  /** The index of the latest batch of any forgotten unnamed producer. */
  readonly forgottenIndex: LogIndex;
}

/** The epoch of unnamed producers. */
export const UNNAMED_EPOCH = 1;
/** The first epoch of a named producer. It differs from UNNAMED_EPOCH so that its batches never register a producer. */
export const FIRST_NAMED_EPOCH = 2;

/** Whether this is the first batch of an unnamed producer, which registers it. */
export function isFirstOfUnnamed({ epoch, sequence }: Pick<BatchHeader, 'epoch' | 'sequence'>): boolean {
  return epoch === UNNAMED_EPOCH && sequence === 1;
}

// The columns of a row.
const ID = 0;
const EPOCH = 1;
const USED_MS = 2;
const SEQUENCE = 3;
/** The row of the producer's last batch, and the number of remembered batches. */
const LAST_BATCH = 4;
const BATCHES = 5;
/** The neighbors in the LRU list. NEWER also links free rows. */
const OLDER = 6;
const NEWER = 7;

/** The number of rows encoded per step. See `StateMachine.encodeInSteps`. */
const ROWS_PER_STEP = 4096;

/** The two ends of an LRU list of producers. */
interface LruList {
  oldest: number;
  newest: number;
}

/** The extra state of a named producer. */
interface Named {
  readonly row: number;
  readonly openedAs: number;
}

/**
 * A stream's producers and their latest batches, so that a retried batch gets the ids of its first attempt. The table
 * is derived from the log alone, so it is identical on all replicas at the same index.
 *
 * Each producer and each batch is a 64-byte row of numbers, because there can be tens of thousands of producers, most
 * of which send one batch and never return.
 */
export class ProducerTable implements KnownProducers {
  private cells = new NumberRows();
  private readonly rows = new ProducerRows();
  private batches = new KnownBatches();
  private readonly named = new Map<string, Named>();
  private readonly names = new Map<number, string>();
  private readonly order: { readonly named: LruList; readonly unnamed: LruList } = {
    named: { oldest: NO_ROW, newest: NO_ROW },
    unnamed: { oldest: NO_ROW, newest: NO_ROW },
  };
  private lastForgotten = logIndex(0);

  get size(): number {
    return this.rows.size;
  }

  get forgottenIndex(): LogIndex {
    return this.lastForgotten;
  }

  get(id: number): ProducerState | undefined {
    const row = this.rows.get(id);
    return row === NO_ROW ? undefined : this.stateOf(row);
  }

  withName(name: string): ProducerState | undefined {
    const named = this.named.get(name);
    return named === undefined ? undefined : this.stateOf(named.row);
  }

  batch(id: number, sequence: number): KnownBatch | undefined {
    const row = this.rows.get(id);
    if (row === NO_ROW) return undefined;
    const steps = this.cells.get(row, BATCHES) - 1 - (this.cells.get(row, SEQUENCE) - sequence);
    if (steps < 0 || sequence > this.cells.get(row, SEQUENCE)) return undefined;
    return this.batches.fromOldest(this.cells.get(row, LAST_BATCH), steps);
  }

  /** Applies a `producer` record. */
  open({ id, name }: OpenProducer, timeMs: number): void {
    const before = this.named.get(name);
    if (before !== undefined) {
      this.cells.set(before.row, EPOCH, this.cells.get(before.row, EPOCH) + 1);
      this.named.set(name, { row: before.row, openedAs: id });
      this.use(before.row, timeMs);
    } else if (this.rows.get(id) === NO_ROW) {
      this.makeRoom();
      this.setName(this.add(id, FIRST_NAMED_EPOCH, timeMs), name, id);
    }
  }

  /**
   * Applies a batch. If its producer was forgotten after the leader admitted it, nothing changes, and the producer's
   * later batches are rejected.
   */
  appended(header: BatchHeader, place: Pick<KnownBatch, 'index' | 'term'>, timeMs: number): void {
    const { producer, epoch, sequence, count, baseCounter: firstCounter, actor, bodyChecksum } = header;
    const known = this.rows.get(producer);
    const row = known === NO_ROW ? this.register(header, timeMs) : known;
    if (row === NO_ROW) return;
    if (this.cells.get(row, EPOCH) !== epoch || this.cells.get(row, SEQUENCE) + 1 !== sequence) return;
    const { index, term } = place;
    const bodyLength = header.flags === DEAD_LETTERS_FLAG ? 0 : header.bodyLength;
    this.remember(row, { count, firstCounter, actor, index, term, bodyLength, bodyChecksum });
    this.cells.set(row, SEQUENCE, sequence);
    this.use(row, timeMs);
  }

  /** Forgets the producers that have been idle for too long at log time `timeMs`. */
  expire(timeMs: number): void {
    for (const order of [this.order.named, this.order.unnamed]) {
      while (order.oldest !== NO_ROW && timeMs - this.cells.get(order.oldest, USED_MS) > LIMITS.producerIdleMs)
        this.forget(order.oldest);
    }
  }

  /**
   * Serializes the table. Equal tables produce identical bytes, and an unused table produces none. A table that needs
   * several steps is copied first, which is much cheaper than encoding it.
   */
  *encodeInSteps(): Work<Uint8Array> {
    const rows = this.cells.usedRows + this.batches.usedRows;
    const sink = new ByteSink(64 + 16 * rows);
    yield* (rows > ROWS_PER_STEP ? this.copyToEncode() : this).encodeInto(sink);
    return sink.bytes;
  }

  private *encodeInto(sink: ByteSink): Work<void> {
    const { named, unnamed } = this.order;
    if (named.oldest === NO_ROW && unnamed.oldest === NO_ROW && this.lastForgotten === 0) return;
    sink.varint(this.lastForgotten);
    sink.varint(this.named.size);
    for (const { oldest } of [named, unnamed]) {
      for (let row = oldest; row !== NO_ROW;) {
        row = this.encodeSome(row, sink);
        if (row !== NO_ROW) yield;
      }
    }
  }

  /** Encodes one step's worth of an LRU list, starting at row `first`. Returns the row at which to continue. */
  private encodeSome(first: number, sink: ByteSink): number {
    const areNamed = this.names.has(first);
    let row = first;
    for (let rows = 0; row !== NO_ROW && rows < ROWS_PER_STEP; row = this.cells.get(row, NEWER)) {
      if (areNamed) this.encodeName(row, sink);
      // Times are delta-encoded, because tens of thousands of unnamed producers can be seconds apart.
      const older = this.cells.get(row, OLDER);
      this.encodeRow(row, sink, areNamed || older === NO_ROW ? 0 : this.cells.get(older, USED_MS));
      rows += 1 + this.cells.get(row, BATCHES);
    }
    return row;
  }

  /** Copies the data that encoding needs, without the id index. */
  private copyToEncode(): ProducerTable {
    const copy = new ProducerTable();
    copy.cells = this.cells.copyToRead();
    copy.batches = this.batches.copyToEncode();
    for (const [name, named] of this.named) copy.named.set(name, named);
    for (const [row, name] of this.names) copy.names.set(row, name);
    Object.assign(copy.order.named, this.order.named);
    Object.assign(copy.order.unnamed, this.order.unnamed);
    copy.lastForgotten = this.lastForgotten;
    return copy;
  }

  static decode(bytes: Uint8Array): ProducerTable {
    const table = new ProducerTable();
    if (bytes.byteLength === 0) return table;
    const source = new ByteSource(bytes);
    table.lastForgotten = logIndex(source.varint());
    for (let left = source.varint(); left > 0; left--) {
      const name = asciiText(source.prefixed());
      const openedAs = source.varint();
      table.setName(table.decodeRow(source, source.varint(), 0), name, openedAs);
    }
    for (let beforeMs = 0; !source.atEnd;) {
      const row = table.decodeRow(source, UNNAMED_EPOCH, beforeMs);
      beforeMs = table.cells.get(row, USED_MS);
    }
    return table;
  }

  private encodeName(row: number, sink: ByteSink): void {
    const { name, openedAs } = this.stateOf(row);
    sink.prefixed(asciiBytes(name));
    sink.varint(openedAs);
    sink.varint(this.cells.get(row, EPOCH));
  }

  private encodeRow(row: number, sink: ByteSink, beforeMs: number): void {
    sink.varint(this.cells.get(row, ID));
    sink.varint(this.cells.get(row, USED_MS) - beforeMs);
    sink.varint(this.cells.get(row, SEQUENCE));
    sink.varint(this.cells.get(row, BATCHES));
    if (this.cells.get(row, BATCHES) > 0) this.batches.encode(this.cells.get(row, LAST_BATCH), sink);
  }

  private decodeRow(source: ByteSource, epoch: number, beforeMs: number): number {
    const row = this.add(source.varint(), epoch, beforeMs + source.varint());
    this.cells.set(row, SEQUENCE, source.varint());
    const batches = source.varint();
    let last = NO_ROW;
    for (let read = 0; read < batches; read++) last = this.batches.decode(last, source);
    this.cells.set(row, LAST_BATCH, last);
    this.cells.set(row, BATCHES, batches);
    return row;
  }

  private register(header: BatchHeader, timeMs: number): number {
    if (!isFirstOfUnnamed(header)) return NO_ROW;
    this.makeRoom();
    return this.add(header.producer, UNNAMED_EPOCH, timeMs);
  }

  private remember(row: number, batch: KnownBatch): void {
    const known = this.cells.get(row, BATCHES);
    const isFull = known === LIMITS.producerBatches;
    this.cells.set(row, LAST_BATCH, this.batches.add(this.cells.get(row, LAST_BATCH), batch, isFull));
    if (!isFull) this.cells.set(row, BATCHES, known + 1);
  }

  /**
   * Evicts unnamed producers first. Short-lived programs leave many behind, while named ones are expected to return.
   */
  private makeRoom(): void {
    if (this.size < LIMITS.producers) return;
    const { named, unnamed } = this.order;
    this.forget(unnamed.oldest === NO_ROW ? named.oldest : unnamed.oldest);
  }

  private forget(row: number): void {
    const name = this.names.get(row);
    const last = this.cells.get(row, LAST_BATCH);
    if (name === undefined) this.lastForgotten = logIndex(Math.max(this.lastForgotten, this.batches.indexOf(last)));
    else this.named.delete(name);
    this.leave(row, this.orderOf(row));
    this.names.delete(row);
    this.rows.delete(this.cells.get(row, ID));
    if (last !== NO_ROW) this.batches.release(last);
    this.cells.release(row);
  }

  /** Adds an unnamed producer without batches and returns its row. */
  private add(id: number, epoch: number, usedMs: number): number {
    const row = this.cells.allocate();
    this.rows.add(id, row);
    this.cells.set(row, ID, id);
    this.cells.set(row, EPOCH, epoch);
    this.cells.set(row, USED_MS, usedMs);
    this.cells.set(row, SEQUENCE, 0);
    this.cells.set(row, LAST_BATCH, NO_ROW);
    this.cells.set(row, BATCHES, 0);
    this.join(row, this.order.unnamed);
    return row;
  }

  private setName(row: number, name: string, openedAs: number): void {
    this.leave(row, this.order.unnamed);
    this.named.set(name, { row, openedAs });
    this.names.set(row, name);
    this.join(row, this.order.named);
  }

  /** Marks a producer as the most recently used. */
  private use(row: number, timeMs: number): void {
    const order = this.orderOf(row);
    this.cells.set(row, USED_MS, timeMs);
    if (order.newest === row) return;
    this.leave(row, order);
    this.join(row, order);
  }

  private join(row: number, order: LruList): void {
    this.cells.set(row, OLDER, order.newest);
    this.cells.set(row, NEWER, NO_ROW);
    if (order.newest === NO_ROW) order.oldest = row;
    else this.cells.set(order.newest, NEWER, row);
    order.newest = row;
  }

  private leave(row: number, order: LruList): void {
    const older = this.cells.get(row, OLDER);
    const newer = this.cells.get(row, NEWER);
    if (older === NO_ROW) order.oldest = newer;
    else this.cells.set(older, NEWER, newer);
    if (newer === NO_ROW) order.newest = older;
    else this.cells.set(newer, OLDER, older);
  }

  private orderOf(row: number): LruList {
    return this.names.size > 0 && this.names.has(row) ? this.order.named : this.order.unnamed;
  }

  private stateOf(row: number): ProducerState {
    const name = this.names.get(row) ?? '';
    const openedAs = name === '' ? 0 : present(this.named.get(name), 'named producer not found').openedAs;
    const id = this.cells.get(row, ID);
    const epoch = this.cells.get(row, EPOCH);
    return { id, name, epoch, openedAs, usedMs: this.cells.get(row, USED_MS), sequence: this.cells.get(row, SEQUENCE) };
  }
}
