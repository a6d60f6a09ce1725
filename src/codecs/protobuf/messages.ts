import { gunzipSync, inflateSync } from 'node:zlib';
import type { BinaryWriter } from '@bufbuild/protobuf/wire';
import { FlotillaError, invalidArgument, messageOf, type Permission } from '../../base/index.ts';
import type { Permission as ProtoPermission } from '../gen/flotilla/v1/access_service.ts';
import { MessageReader } from './message-reader.ts';
import { type Allocate, MessageWriter } from './message-writer.ts';

/** The shared writer is discarded if its buffer grows beyond this size. */
const KEPT_BYTES = 512 * 1024;

let kept: MessageWriter | undefined;

/** Wraps a message that a worker thread has already encoded. */
export class EncodedMessage {
  readonly bytes: Buffer;

  constructor({ buffer, byteOffset, byteLength }: Uint8Array) {
    this.bytes = Buffer.from(buffer, byteOffset, byteLength);
  }
}

/**
 * Encodes a message into new memory, or a large one into memory from `allocate`. All messages share one writer, because
 * a new one would have to grow its buffer again.
 */
export function encodeMessage<T>(
  type: { encode(message: T, writer: BinaryWriter): BinaryWriter },
  message: T,
  allocate?: Allocate,
): Buffer {
  if (message instanceof EncodedMessage) return message.bytes;
  const writer = kept ?? new MessageWriter();
  // Clear it first, so that a writer that fails midway is not reused.
  kept = undefined;
  type.encode(message, writer);
  const bytes = writer.finish(allocate);
  if (writer.capacityBytes <= KEPT_BYTES) kept = writer;
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** A generated message type. */
interface Decodable<T> {
  decode(input: MessageReader): T;
}

/**
 * Strictly decodes an untrusted protobuf message. Invalid UTF-8, a 64-bit number above 2^53, truncation and trailing
 * bytes throw INVALID_ARGUMENT instead of being replaced, rounded or ignored. A node runs `scanMessage` on incoming
 * messages first.
 */
export function decodeMessage<T>(type: Decodable<T>, bytes: Uint8Array): T {
  return decode(type, new MessageReader(bytes, false));
}

/** Decodes a message that passed `scanMessage`. Values above 2^53 - 1 mean unlimited and are clamped. */
export function decodeScanned<T>(type: Decodable<T>, bytes: Uint8Array): T {
  return decode(type, new MessageReader(bytes, true));
}

function decode<T>(type: Decodable<T>, reader: MessageReader): T {
  let message: T;
  try {
    message = type.decode(reader);
  } catch (error) {
    throw malformedMessage(messageOf(error), error);
  }
  // The generated decoder silently stops at an invalid tag.
  if (reader.pos !== reader.len)
    throw malformedMessage(`${reader.len - reader.pos} bytes at its end belong to no field`);
  return message;
}

export function malformedMessage(why: string, cause?: unknown): FlotillaError {
  const message = `the message is not well-formed protobuf: ${why}`;
  return new FlotillaError('INVALID_ARGUMENT', message, { cause, reason: 'MALFORMED_MESSAGE' });
}

/** The gRPC names of the supported request compressions. */
export type Compression = 'gzip' | 'deflate';

export function isCompression(name: string): name is Compression {
  return name === 'gzip' || name === 'deflate';
}

/** Decompresses at most `bytesMax` bytes. Returns undefined if there are more. Throws INVALID_ARGUMENT if corrupt. */
export function inflate(compression: Compression, bytes: Uint8Array, bytesMax: number): Buffer | undefined {
  const options = { maxOutputLength: bytesMax, chunkSize: chunkSizeFor(compression, bytes, bytesMax) };
  try {
    return (compression === 'gzip' ? gunzipSync : inflateSync)(bytes, options);
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    const why = `the message can't be inflated as ${compression}: ${messageOf(error)}`;
    throw invalidArgument(why, { cause: error });
  }
}

/**
 * Sizes the output to fit one chunk, which takes half the memory of concatenating several. The last four bytes of gzip
 * data hold the uncompressed length (RFC 1952, section 2.3.1).
 */
function chunkSizeFor(compression: Compression, bytes: Uint8Array, bytesMax: number): number {
  const { buffer, byteOffset, byteLength } = bytes;
  if (compression !== 'gzip' || byteLength < GZIP_BYTES_MIN) return CHUNK_BYTES;
  const length = new DataView(buffer, byteOffset, byteLength).getUint32(byteLength - 4, true);
  // Add one byte, because zlib allocates another chunk whenever one is full.
  return Math.max(CHUNK_BYTES, Math.min(length, bytesMax) + 1);
}

/** The size of a gzip header and trailer. */
const GZIP_BYTES_MIN = 18;
const CHUNK_BYTES = 16 * 1024;

export function permissionToProto({ actions, streams, namespaces, groups = [] }: Permission): ProtoPermission {
  return { actions: [...actions], streams: [...streams], namespaces: [...namespaces], groups: [...groups] };
}
