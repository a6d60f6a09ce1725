import {
  actorId,
  ByteSink,
  ByteSource,
  counter,
  LIMITS,
  type LogIndex,
  logIndex,
  type Term,
  term,
  uint32At,
  type Work,
} from '../../base/index.ts';
import { type KeyedBatch, producerIdOf, type StoredKey } from '../../event/index.ts';
import { NO_ROW, NumberRows, ProducerRows } from './producer-rows.ts';

/** The committed batch that used an idempotency key. */
export interface KeyUse extends KeyedBatch {
  readonly index: LogIndex;
  readonly term: Term;
}

// The columns of a row. The columns from FIRST_COUNTER on never decrease from one key to the next.
const ID = 0;
/** Another 48 bits of the hash. */
const CHECK = 1;
const DIGEST = 2;
/** A count of 0 marks a key that names one earlier job, whose counter may be lower than the previous row's. */
const COUNT_AND_ACTOR = 3;
const FIRST_COUNTER = 4;
const INDEX = 5;
const TERM = 6;
const USED_MS = 7;

const ACTORS = 2 ** 16;
const ROWS_PER_STEP = 4096;

/**
 * A stream's newest idempotency keys. They are part of the replicated state, so they outlive retention, and the leader
 * can check them without I/O. Older keys are found through the index for as long as the log retains them.
 */
export class RecentKeys {
  /** A ring buffer with one row per key, in log order. */
  private readonly cells = new NumberRows();
  private readonly rows = new ProducerRows();
  private oldest = 0;
  /** The log index of the record that holds the stream's first key. */
  readonly firstIndex: LogIndex;
  private lastForgotten = logIndex(0);

  constructor(firstIndex: LogIndex) {
    this.firstIndex = firstIndex;
  }

  get size(): number {
    return this.rows.size;
  }

  /** The table holds the keys of all records after this one. */
  get forgottenIndex(): LogIndex {
    return this.lastForgotten;
  }

  get(hash: Uint8Array): KeyUse | undefined {
    const row = this.rows.get(producerIdOf(hash));
    return row === NO_ROW || this.cells.get(row, CHECK) !== checkOf(hash) ? undefined : this.useAt(row);
  }

  /** When the key was used, on the clock of {@link expire}. */
  usedMsOf(hash: Uint8Array): number | undefined {
    return this.get(hash) && this.cells.get(this.rows.get(producerIdOf(hash)), USED_MS);
  }

  add(key: StoredKey, record: Pick<KeyUse, 'index' | 'term'>, timeMs: number): void {
    const id = producerIdOf(key.hash);
    // Another key has the same id, so only the index can find this one.
    if (this.rows.get(id) !== NO_ROW) {
      this.lastForgotten = record.index;
      return;
    }
    const row = this.push(id);
    this.cells.set(row, CHECK, checkOf(key.hash));
    this.cells.set(row, DIGEST, key.digest);
    this.cells.set(row, COUNT_AND_ACTOR, (key.isAlone ? 0 : key.count) * ACTORS + key.actor);
    this.cells.set(row, FIRST_COUNTER, key.firstCounter);
    this.cells.set(row, INDEX, record.index);
    this.cells.set(row, TERM, record.term);
    this.cells.set(row, USED_MS, timeMs);
  }

  /**
   * Forgets the keys that are too old. `timeMs` is on the clock that is used to expire idle producers (`producersMs`).
   */
  expire(timeMs: number): void {
    while (this.size > 0 && timeMs - this.cells.get(this.oldest, USED_MS) > LIMITS.producerIdleMs) this.forgetOldest();
  }

  /** Copies the table now, and returns the work that serializes the copy. Equal tables produce identical bytes. */
  encoding(): Work<Uint8Array> {
    const sink = new ByteSink(32 + 32 * this.size);
    sink.varint(this.firstIndex);
    sink.varint(this.lastForgotten);
    return encodeRows(this.cells.copyToRead(), this.oldest, this.size, sink);
  }

  static decode(bytes: Uint8Array): RecentKeys {
    const source = new ByteSource(bytes);
    const table = new RecentKeys(logIndex(source.varint()));
    const { cells } = table;
    table.lastForgotten = logIndex(source.varint());
    for (let before = NO_ROW; !source.atEnd;) {
      const row = table.push(source.varint());
      for (let column = CHECK; column <= USED_MS; column++)
        cells.set(row, column, baseOf(cells, before, row, column) + source.varint());
      before = row;
    }
    return table;
  }

  private push(id: number): number {
    if (this.size === LIMITS.recentKeys) this.forgetOldest();
    const row = (this.oldest + this.size) % LIMITS.recentKeys;
    if (row === this.cells.usedRows) this.cells.allocate();
    this.rows.add(id, row);
    this.cells.set(row, ID, id);
    return row;
  }

  private forgetOldest(): void {
    this.lastForgotten = logIndex(Math.max(this.lastForgotten, this.cells.get(this.oldest, INDEX)));
    this.rows.delete(this.cells.get(this.oldest, ID));
    this.oldest = (this.oldest + 1) % LIMITS.recentKeys;
  }

  private useAt(row: number): KeyUse {
    const countAndActor = this.cells.get(row, COUNT_AND_ACTOR);
    return {
      firstCounter: counter(this.cells.get(row, FIRST_COUNTER)),
      actor: actorId(countAndActor % ACTORS),
      count: Math.floor(countAndActor / ACTORS) || 1,
      digest: this.cells.get(row, DIGEST),
      index: logIndex(this.cells.get(row, INDEX)),
      term: term(this.cells.get(row, TERM)),
    };
  }
}

function checkOf(hash: Uint8Array): number {
  return (uint32At(hash, 12) & 0xffff) * 2 ** 32 + uint32At(hash, 8);
}

function* encodeRows(cells: NumberRows, oldest: number, size: number, sink: ByteSink): Work<Uint8Array> {
  for (let at = 0, before = NO_ROW; at < size; at++) {
    const row = (oldest + at) % LIMITS.recentKeys;
    for (let column = ID; column <= USED_MS; column++)
      sink.varint(cells.get(row, column) - baseOf(cells, before, row, column));
    before = row;
    if ((at + 1) % ROWS_PER_STEP === 0) yield;
  }
  return sink.bytes;
}

/** Ascending columns are stored as the difference from the previous row. */
function baseOf(cells: NumberRows, before: number, row: number, column: number): number {
  if (column === FIRST_COUNTER && cells.get(row, COUNT_AND_ACTOR) < ACTORS) return 0;
  return before === NO_ROW || column < FIRST_COUNTER ? 0 : cells.get(before, column);
}
