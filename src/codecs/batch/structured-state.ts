import { Packr } from 'msgpackr';

/**
 * MessagePack with the extensions that preserve maps, sets, dates, bigints, typed arrays and shared references. Unlike
 * v8.serialize, the format does not depend on the Node.js version. Only clients decode it.
 */
const packr = new Packr({ structuredClone: true, useBigIntExtension: true, copyBuffers: true });

export function packState(state: unknown): Uint8Array {
  // The result is a view of the encoder's shared buffer.
  return Buffer.from(packr.pack(state));
}

export function unpackState({ buffer, byteOffset, byteLength }: Uint8Array): unknown {
  return packr.unpack(Buffer.from(buffer, byteOffset, byteLength));
}
