import { encodeMessage } from '../wire/index.js';

/** The gRPC message prefix: a compression flag and the length. */
export const PREFIX_BYTES = 5;

/** Encodes a message with its gRPC prefix. Large fields are copied only once. */
export function encodeFramed(type: Parameters<typeof encodeMessage<never>>[0], message: unknown): Buffer {
  let framed: Buffer<ArrayBuffer> | undefined;
  const body = encodeMessage(type, message as never, (bytes) => {
    framed = Buffer.allocUnsafe(PREFIX_BYTES + bytes);
    return framed.subarray(PREFIX_BYTES);
  });
  if (framed === undefined) {
    framed = Buffer.allocUnsafe(PREFIX_BYTES + body.byteLength);
    framed.set(body, PREFIX_BYTES);
  }
  framed[0] = 0;
  framed.writeUInt32BE(body.byteLength, 1);
  return framed;
}
