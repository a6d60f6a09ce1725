import { FlotillaError, messageOf, present, type Work } from '../../base/index.ts';
import { compressBlock, decompressBlock } from './block-codec.ts';
import { malformed } from './body-cursor.ts';

/** The decompressed size of every block but the last. This is part of the stored format. */
export const BLOCK_BYTES = 16 * 1024;
const LENGTH_BYTES = 2;

/**
 * Returns the pieces of a compressed data column: the length of each block, then the blocks. Returns undefined early if
 * neither the first nor the middle block shrinks to `share` of its size.
 */
export function* compressingData(data: Uint8Array, share: number): Work<Uint8Array[] | undefined> {
  const count = Math.ceil(data.byteLength / BLOCK_BYTES);
  const blocks = new Array<Uint8Array>(count);
  const plainAt = (index: number): Uint8Array => data.subarray(index * BLOCK_BYTES, (index + 1) * BLOCK_BYTES);
  const lengthAt = (index: number): number => {
    blocks[index] ??= compressBlock(plainAt(index));
    return blocks[index].byteLength;
  };
  if ([0, count >> 1].every((index) => lengthAt(index) > share * plainAt(index).byteLength)) return undefined;
  const lengths = Buffer.allocUnsafe(count * LENGTH_BYTES);
  for (let index = 0; index < count; index++) {
    lengths.writeUInt16LE(lengthAt(index), index * LENGTH_BYTES);
    yield;
  }
  return [lengths, ...blocks];
}

/** A compressed data column. Each block is decompressed when it is first read. */
export class DataBlocks {
  readonly count: number;
  /** The size of the decompressed data. */
  readonly byteLength: number;
  readonly column: Buffer;
  private readonly offsets: number[];
  private readonly blocks: (Uint8Array | undefined)[] = [];
  /** Cached ranges that span several blocks, keyed by their start offset. */
  private readonly joined = new Map<number, Uint8Array>();

  /** Throws INVALID_ARGUMENT unless the column has the right number of blocks. */
  constructor(column: Buffer, byteLength: number) {
    this.column = column;
    this.byteLength = byteLength;
    this.count = Math.ceil(byteLength / BLOCK_BYTES);
    let offset = this.count * LENGTH_BYTES;
    if (offset > column.byteLength) throw malformed(`its compressed data is too short for ${this.count} blocks`);
    this.offsets = [offset];
    for (let index = 0; index < this.count; index++) {
      offset += column.readUInt16LE(index * LENGTH_BYTES);
      this.offsets.push(offset);
    }
    if (offset !== column.byteLength)
      throw malformed(`it has ${column.byteLength} bytes of compressed data, but the blocks add up to ${offset}`);
  }

  /** A range of the decompressed data. Throws DATA_LOSS if a block is corrupt. */
  read(start: number, length: number): Uint8Array {
    if (length === 0) return new Uint8Array(0);
    const within = start % BLOCK_BYTES;
    if (within + length > BLOCK_BYTES) return this.joined.get(start) ?? this.join(start, length);
    const index = (start - within) / BLOCK_BYTES;
    this.blocks[index] ??= this.decompress(index);
    const block = this.blocks[index];
    return new Uint8Array(block.buffer, block.byteOffset + within, length);
  }

  /** Decompresses one block without caching it. Throws DATA_LOSS if it is corrupt. */
  decompress(index: number): Uint8Array {
    const block = this.column.subarray(this.offsets[index], present(this.offsets[index + 1], 'block not found'));
    try {
      return decompressBlock(block, Math.min(BLOCK_BYTES, this.byteLength - index * BLOCK_BYTES));
    } catch (cause) {
      throw new FlotillaError('DATA_LOSS', `compressed block ${index} is corrupt: ${messageOf(cause)}`, { cause });
    }
  }

  private join(start: number, length: number): Uint8Array {
    const range = new Uint8Array(length);
    for (let done = 0; done < length;) {
      const at = start + done;
      const size = Math.min(length - done, BLOCK_BYTES - (at % BLOCK_BYTES));
      range.set(size === BLOCK_BYTES ? this.decompress(at / BLOCK_BYTES) : this.read(at, size), done);
      done += size;
    }
    this.joined.set(start, range);
    return range;
  }
}
