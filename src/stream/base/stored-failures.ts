import type { StoredFailure } from '../../state-machines/stream/index.ts';

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

export function encodeFailures(failures: readonly StoredFailure[]): Uint8Array {
  return ENCODER.encode(JSON.stringify(failures));
}

export function decodeFailures(bytes: Uint8Array): StoredFailure[] {
  return JSON.parse(DECODER.decode(bytes)) as StoredFailure[];
}
