import { uncompress, uncompressSync } from 'snappy';
import { ByteSink } from '../../base/index.js';
import { FormatReader } from './format.js';
import { hasValidChecksum, TRAILER_BYTES, UNCOMPRESSED } from './table-check.js';

/** Up to this size, decompressing takes less time than a round trip through the thread pool. */
const INLINE_BYTES = 320 * 1024;
/** An external buffer would be freed only in a later event loop iteration. */
const SNAPPY_OPTIONS = { copyOutputData: true };

/**
 * Verifies and decompresses adjacent table blocks, whose `sizes` include their trailers. Stops before a corrupt block,
 * or once it has `maxBytes`.
 *
 * A Snappy stream is its decompressed length, followed by elements that refer back only by distance. The elements of
 * several streams therefore form one stream, which needs one native call and one buffer instead of one per 4 KiB.
 */
export async function openBlocks(stored: Buffer, sizes: readonly number[], maxBytes: number): Promise<Buffer[]> {
  /** The content of an uncompressed block, or the decompressed length of a compressed one. */
  const blocks: (Buffer | number)[] = [];
  const elements: Uint8Array[] = [];
  let [offset, totalBytes, joinedBytes] = [0, 0, 0];
  for (const size of sizes) {
    const bytes = size - TRAILER_BYTES;
    if (totalBytes >= maxBytes || !hasValidChecksum(stored, offset, bytes)) break;
    const block = stored.subarray(offset, offset + bytes);
    if (stored[offset + bytes] === UNCOMPRESSED) {
      blocks.push(block);
      totalBytes += bytes;
    } else {
      const reader = new FormatReader(block);
      const length = reader.varint();
      elements.push(reader.rest());
      blocks.push(length);
      totalBytes += length;
      joinedBytes += length;
    }
    offset += size;
  }
  const joined = elements.length === 0 ? stored : await decompress(elements, joinedBytes);
  let end = 0;
  return blocks.map((block) => {
    if (typeof block !== 'number') return block;
    end += block;
    return joined.subarray(end - block, end);
  });
}

async function decompress(elements: readonly Uint8Array[], length: number): Promise<Buffer> {
  const prefix = new ByteSink();
  prefix.varint(length);
  const stream = Buffer.concat([prefix.bytes, ...elements]);
  return (await (length <= INLINE_BYTES ? uncompressSync : uncompress)(stream, SNAPPY_OPTIONS)) as Buffer;
}
