import { uncompress, uncompressSync } from 'snappy';
import { ByteSink } from '../../base/index.ts';
import { FormatReader } from './format.ts';
import { hasValidChecksum, TRAILER_BYTES, UNCOMPRESSED } from './table-check.ts';

/** Up to this size, decompressing takes less time than a round trip through the thread pool. */
const INLINE_BYTES = 320 * 1024;
/** An external buffer costs more than copying a small result. */
const COPIED = { copyOutputData: true };

/**
 * Verifies and decompresses adjacent table blocks, whose `sizes` include their trailers. Stops before a corrupt block,
 * or once it has `maxBytes`. May overwrite `stored`.
 *
 * A Snappy stream is its decompressed length, followed by elements that refer back only by distance. The elements of
 * several streams therefore form one stream, which needs one native call and one buffer instead of one per 4 KiB.
 */
export async function openBlocks(stored: Buffer, sizes: readonly number[], maxBytes: number): Promise<Buffer[]> {
  /** The content of an uncompressed block, or the decompressed length of a compressed one. */
  const blocks: (Buffer | number)[] = [];
  const elements: Uint8Array[] = [];
  let offset = 0;
  let totalBytes = 0;
  let joinedBytes = 0;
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
  if (elements.length === 0) return blocks as Buffer[];
  const space = elements.length === blocks.length ? stored.subarray(0, offset) : Buffer.allocUnsafe(offset);
  const stream = joinInto(space, elements, joinedBytes);
  const joined = (joinedBytes <= INLINE_BYTES ? uncompressSync(stream, COPIED) : await uncompress(stream)) as Buffer;
  let end = 0;
  return blocks.map((block) => {
    if (typeof block !== 'number') return block;
    end += block;
    return joined.subarray(end - block, end);
  });
}

/** Fills `space` from its end, so it may hold the elements themselves. Their trailers leave room for the length. */
function joinInto(space: Buffer, elements: readonly Uint8Array[], length: number): Buffer {
  const prefix = new ByteSink(8);
  prefix.varint(length);
  let start = space.length;
  for (const piece of [prefix.bytes, ...elements].reverse()) {
    start -= piece.length;
    space.set(piece, start);
  }
  return space.subarray(start);
}
