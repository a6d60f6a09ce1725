import { viewOf } from '../../base/index.ts';
import { FormatReader, lastIndexUpTo } from './format.ts';

/** A record's key is its index (8 bytes), the operation (1) and a sequence number (7). */
export const RECORD_KEY_BYTES = 16;
const OPERATION_AT = 8;
export const PUT = 1;
/** The longest key in these tables is the filter's name. V8 allocates arrays of up to this size cheaply. */
const KEY_BYTES_MAX = 64;

/**
 * Iterates over the entries of an uncompressed table block, in key order, with the newest version of a key first.
 * Throws a RangeError if the block is malformed.
 */
export class BlockCursor {
  /** The current entry's value, as a view of the block. */
  value: Uint8Array;
  private readonly reader: FormatReader;
  /** Reused, because an entry stores only the bytes that it does not share with the previous key. */
  private readonly key = new Uint8Array(KEY_BYTES_MAX);
  private keyBytes = 0;

  constructor(block: Uint8Array) {
    // A block ends with the offsets of its restart points and their number, 4 bytes each.
    const restarts = viewOf(block).getUint32(block.byteLength - 4, true);
    this.reader = new FormatReader(block.subarray(0, Math.max(0, block.byteLength - 4 * (restarts + 1))));
    this.value = block.subarray(0, 0);
  }

  /** Moves to the next entry. Returns false at the end of the block. */
  next(): boolean {
    const { reader } = this;
    if (reader.isAtEnd) return false;
    const shared = reader.varint();
    const own = reader.varint();
    const valueBytes = reader.varint();
    reader.copy(own, this.key, shared);
    this.keyBytes = shared + own;
    this.value = reader.take(valueBytes);
    return true;
  }

  /** The record's index. In an index block, it is the greatest index that the referenced block may contain. */
  get index(): number {
    return lastIndexUpTo(this.key, this.keyBytes);
  }

  get hasRecordKey(): boolean {
    return this.keyBytes === RECORD_KEY_BYTES;
  }

  /** False for a deletion. Requires a record key. */
  get isPut(): boolean {
    return this.key[OPERATION_AT] === PUT;
  }

  /** The number of the write that stored the entry. Requires a record key. */
  get sequence(): number {
    let sequence = 0;
    for (let at = RECORD_KEY_BYTES - 1; at > OPERATION_AT; at--) sequence = sequence * 256 + (this.key[at] ?? 0);
    return sequence;
  }

  /** Greater for a newer version of the same record. Requires a record key. */
  get version(): bigint {
    return viewOf(this.key).getBigUint64(OPERATION_AT, true);
  }
}
