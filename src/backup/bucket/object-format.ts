import { promisify } from 'node:util';
import { deflateRaw, deflateRawSync, inflateRaw, inflateRawSync } from 'node:zlib';
import { crc32 } from '@node-rs/crc32';
import { FlotillaError } from '../../base/index.ts';
import { corruptionError } from '../model/chunks.ts';

/**
 * Every object has this layout before it is encrypted. Numbers are little-endian.
 *
 *     offset  size
 *          0     4  CRC-32 of the object's key, then of the rest of the object
 *          4     1  format, 1
 *          5     1  1 if the content is compressed with raw DEFLATE, otherwise 0
 *          6        content: a line of JSON, then the body
 */
const PREFIX_BYTES = 6;
const FORMAT = 1;
const LINE_END = 0x0a;
const ZLIB = { level: 1, chunkSize: 64 * 1024 };
/** Below this size, handing the work to the thread pool costs more than doing it. */
const INLINE_BYTES = 8 * 1024;

export interface ObjectContent<Header = unknown> {
  readonly header: Header;
  readonly body: Buffer;
}

export async function encodeObject(
  key: string,
  header: object,
  body: readonly Uint8Array[],
  compresses: boolean,
): Promise<Buffer> {
  const plain = [Buffer.from(`${JSON.stringify(header)}\n`), ...body];
  const content = compresses ? [await compress(Buffer.concat(plain))] : plain;
  const bytes = Buffer.concat([Uint8Array.of(0, 0, 0, 0, FORMAT, Number(compresses)), ...content]);
  bytes.writeUInt32LE(checksumOf(key, bytes));
  return bytes;
}

/** `url` names the object in errors. */
export async function decodeObject(key: string, url: string, bytes: Buffer): Promise<ObjectContent> {
  if (bytes.byteLength < PREFIX_BYTES || bytes.readUInt32LE() !== checksumOf(key, bytes))
    throw corruptionError(url, 'its checksum does not match');
  if (bytes[4] !== FORMAT)
    throw new FlotillaError('UPGRADE_NEEDED', `${url} has format ${bytes[4]}: use a newer version of Flotilla`);
  const stored = bytes.subarray(PREFIX_BYTES);
  const content = bytes[5] === 1 ? await decompress(stored) : stored;
  const end = content.indexOf(LINE_END);
  return { header: JSON.parse(content.toString('utf8', 0, end)), body: content.subarray(end + 1) };
}

function compress(bytes: Buffer): Buffer | Promise<Buffer> {
  return bytes.byteLength < INLINE_BYTES ? deflateRawSync(bytes) : promisify(deflateRaw)(bytes, ZLIB);
}

function decompress(bytes: Buffer): Buffer | Promise<Buffer> {
  if (bytes.byteLength < INLINE_BYTES) return inflateRawSync(bytes);
  // Each chunk waits for an event loop iteration, which is long during a restore.
  return promisify(inflateRaw)(bytes, { chunkSize: Math.max(ZLIB.chunkSize, bytes.byteLength) });
}

function checksumOf(key: string, bytes: Buffer): number {
  return crc32(bytes.subarray(4), crc32(key));
}
