import { encodeMessage } from '../codecs/index.ts';

/** The gRPC message prefix: a compression flag and the length. */
export const PREFIX_BYTES = 5;

const EMPTY_PREFIX = new Uint8Array(PREFIX_BYTES);

type MessageType = Parameters<typeof encodeMessage<never>>[0];
type Writer = Parameters<MessageType['encode']>[1];

const FRAMED = {
  encode: ({ type, message }: { type: MessageType; message: unknown }, writer: Writer): Writer =>
    type.encode(message as never, writer.raw(EMPTY_PREFIX)),
};

/** Encodes a message with its gRPC prefix. It must not be an `EncodedMessage`. */
export function encodeFramed(type: MessageType, message: unknown): Buffer {
  const framed = encodeMessage(FRAMED, { type, message });
  // Big-endian. The checks of `writeUInt32BE` cost more than the encoding of a small message.
  for (let at = PREFIX_BYTES - 1, rest = framed.length - PREFIX_BYTES; at > 0; at--, rest >>>= 8) framed[at] = rest;
  return framed;
}
