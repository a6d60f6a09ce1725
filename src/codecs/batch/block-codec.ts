import { brotliCompressSync, brotliDecompressSync, constants, type Zlib } from 'node:zlib';

const COMPRESSION = { params: { [constants.BROTLI_PARAM_QUALITY]: 1, [constants.BROTLI_PARAM_LGWIN]: 18 } };

/** The first four bits of a stream with a window of 2^18 bytes, the smallest that this quality writes (RFC 7932). */
const WINDOW_BITS = 0b0011;

export function compressBlock(plain: Uint8Array): Uint8Array {
  return brotliCompressSync(plain, COMPRESSION);
}

/** Throws unless `block` is exactly one stream of `length` bytes. */
export function decompressBlock(block: Uint8Array, length: number): Uint8Array {
  // The decoder allocates and fills the declared window before the output limit applies.
  if (((block[0] ?? 0) & 0x0f) !== WINDOW_BITS) throw new Error('it is not a Brotli stream with an 18-bit window');
  // Without a spare byte, zlib would allocate a second chunk to find the end.
  const options = { chunkSize: Math.max(constants.Z_MIN_CHUNK, length + 1), maxOutputLength: length, info: true };
  const { buffer, engine } = brotliDecompressSync(block, options) as unknown as { buffer: Buffer; engine: Zlib };
  if (buffer.byteLength !== length) throw new Error(`it decompresses to ${buffer.byteLength} bytes, not ${length}`);
  if (engine.bytesWritten !== block.byteLength) throw new Error('other bytes follow its end');
  return buffer;
}
