import { deserialize } from 'node:v8';
import { invalidArgument } from '../../base/index.ts';
import { unpackTagged } from './tagged-values.ts';

export { packTagged as encodePlainData } from './tagged-values.ts';

const V8_HEADER = 0xff;

/**
 * The inverse of `encodePlainData`. It also reads `v8.serialize`, which a node of 0.7.0 sends until it has
 * learned the active version. Byte arrays may be views of the input. Throws INVALID_ARGUMENT.
 */
export function decodePlainData(bytes: Uint8Array): unknown {
  try {
    return bytes[0] === V8_HEADER ? deserialize(asV8Format15(bytes)) : unpackTagged(bytes);
  } catch (cause) {
    throw invalidArgument('a forwarded call contains data that this node cannot decode', { cause });
  }
}

/**
 * Node.js 26 rejects V8's format 16. It differs from 15 only in allowing buffers of 4 GiB and more, so a message
 * is valid under either number.
 */
function asV8Format15(bytes: Uint8Array): Uint8Array {
  return bytes[1] === 16 ? Buffer.concat([Uint8Array.of(V8_HEADER, 15), bytes.subarray(2)]) : bytes;
}
