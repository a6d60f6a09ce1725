import { proto } from '../../../src/codecs/index.ts';

/** Returns a read request with default values for all fields that are not given. */
export function readRequest(given: Partial<proto.ReadRequest> = {}): proto.ReadRequest {
  // Decoding an empty message yields the protobuf defaults.
  return { ...proto.ReadRequest.decode(new Uint8Array(0)), ...given };
}
