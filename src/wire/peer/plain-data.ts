import { deserialize, serialize } from 'node:v8';
import { invalidArgument } from '../../base/index.js';

/*
 * Relayed calls use the types of src/service: objects, arrays, maps, strings, numbers and bytes. They are sent in V8's
 * serialization format, which all later versions can read, and are never stored.
 */

export function encodePlainData(value: unknown): Uint8Array {
  return serialize(value);
}

/** The inverse of {@link encodePlainData}. Byte arrays may be views of the input. Throws INVALID_ARGUMENT. */
export function decodePlainData(bytes: Uint8Array): unknown {
  try {
    return deserialize(bytes);
  } catch (cause) {
    throw invalidArgument('a forwarded call contains data that this node cannot decode', { cause });
  }
}
