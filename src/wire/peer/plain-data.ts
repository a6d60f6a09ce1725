import { deserialize, serialize } from 'node:v8';
import { invalidArgument } from '../../base/index.js';
import { FEATURES, versionHas } from '../../operations/index.js';
import { packTagged, unpackTagged } from './tagged-values.js';

/**
 * How a relayed call encodes the types of src/service. A message's first byte identifies its encoding.
 *
 * - `tagged` is defined in tagged-values.ts.
 * - `v8` is `v8.serialize`, the only encoding that releases before 0.3.0 know.
 */
export type PlainEncoding = 'tagged' | 'v8';

const V8_HEADER = 0xff;

export function plainEncodingFor(activeVersion: number): PlainEncoding {
  return versionHas(activeVersion, FEATURES.taggedEncoding) ? 'tagged' : 'v8';
}

export function plainEncodingOf(bytes: Uint8Array): PlainEncoding {
  return bytes[0] === V8_HEADER ? 'v8' : 'tagged';
}

export function encodePlainData(value: unknown, encoding: PlainEncoding): Uint8Array {
  return encoding === 'tagged' ? packTagged(value) : asV8Format15(serialize(value));
}

/** The inverse of {@link encodePlainData}. Byte arrays may be views of the input. Throws INVALID_ARGUMENT. */
export function decodePlainData(bytes: Uint8Array): unknown {
  try {
    return plainEncodingOf(bytes) === 'tagged' ? unpackTagged(bytes) : deserialize(asV8Format15(bytes));
  } catch (cause) {
    throw invalidArgument('a forwarded call contains data that this node cannot decode', { cause });
  }
}

/**
 * Node.js 20 to 26 reject V8's format 16. It differs from 15 only in allowing buffers of 4 GiB and more, so a message
 * is valid under either number.
 */
function asV8Format15(bytes: Uint8Array): Uint8Array {
  return bytes[1] === 16 ? Buffer.concat([Uint8Array.of(V8_HEADER, 15), bytes.subarray(2)]) : bytes;
}
