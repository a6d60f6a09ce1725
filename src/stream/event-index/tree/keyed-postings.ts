import { ByteSource } from '../../../base/index.ts';
import { postingExtent } from '../keys/posting.ts';
import type { Block } from './block.ts';
import { keyEnd } from './entries.ts';

const NO_BYTES: Buffer = Buffer.alloc(0);

/**
 * Points at consecutive encoded postings of one key, on their way into a file. A flush or a merge moves one object from
 * row to row, and does not decode keys, because a row is hardly larger than its key.
 */
export class KeyedPostings {
  /** The key is that of the entry at offset `entry` in `keys`. See entries.ts. */
  keys = NO_BYTES;
  entry = 0;
  /** The postings are the range of `bytes` from `start` to `end`. */
  bytes = NO_BYTES;
  start = 0;
  end = 0;
  /** The log indexes of the first and the last posting. */
  firstIndex = 0;
  index = 0;
  /** The number of events. */
  count = 0;

  /** Moves to a row of a leaf. */
  atRow(leaf: Block, row: number): this {
    const { bytes } = leaf;
    this.keys = bytes;
    this.entry = leaf.startOf(row);
    const source = new ByteSource(bytes, keyEnd(bytes, this.entry));
    this.index = source.varint();
    source.skipVarint();
    this.count = source.varint();
    this.bytes = bytes;
    this.start = source.position;
    this.end = leaf.endOf(row);
    this.firstIndex = source.varint();
    return this;
  }

  /** Moves to a single posting, and keeps the key. */
  atPosting(bytes: Buffer, start: number): this {
    const { index, count, end } = postingExtent(bytes, start);
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    this.firstIndex = index;
    this.index = index;
    this.count = count;
    return this;
  }
}
