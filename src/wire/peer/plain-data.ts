import { deserialize, serialize } from 'node:v8';
import { invalidArgument } from '../../base/index.js';

/*
 * What nodes say to each other about the calls that they pass on has the types of src/service: objects, arrays, maps,
 * texts, numbers and bytes. It travels in the form in which V8 clones such data, which every later version reads. None
 * of it is stored.
 */

export function encodePlainData(value: unknown): Uint8Array {
  return serialize(value);
}

/** The inverse of {@link encodePlainData}; bytes in it may be views. Throws INVALID_ARGUMENT. */
export function decodePlainData(bytes: Uint8Array): unknown {
  try {
    return deserialize(bytes);
  } catch (cause) {
    throw invalidArgument('a forwarded call contains data that this node cannot decode', { cause });
  }
}
