import { crc32 } from 'node:zlib';
import { uint64At, viewOf } from '../../base/index.ts';

const HEADER_BYTES = 16;
const HARD_STATE_BYTES = 16;
const MARKER_BYTES = 48;

interface LegacySlot<Content> {
  readonly format: number;
  readonly sequence: number;
  readonly content: Content;
}

/**
 * Decodes a binary slot of release 0.1.0a, or returns undefined if the bytes are not a valid slot. Such a file needs
 * no conversion, because ordinary writes replace its slots one at a time. The layout is in
 * docs/internals/formats.md.
 */
export function decodeLegacySlot<Content>(bytes: Uint8Array): LegacySlot<Content> | undefined {
  if (bytes.byteLength < HEADER_BYTES) return undefined;
  const view = viewOf(bytes);
  const length = view.getUint16(2, true);
  const end = HEADER_BYTES + length;
  if ((length !== HARD_STATE_BYTES && length !== MARKER_BYTES) || end + 4 > bytes.byteLength) return undefined;
  if (view.getUint32(end, true) !== crc32(bytes.subarray(0, end))) return undefined;
  const payload = bytes.subarray(HEADER_BYTES, end);
  const content = length === HARD_STATE_BYTES ? hardStateIn(payload) : markerIn(payload);
  return { format: view.getUint16(0, true), sequence: uint64At(bytes, 8), content: content as Content };
}

function hardStateIn(payload: Uint8Array): object {
  const vote = viewOf(payload).getUint16(8, true);
  return { term: uint64At(payload, 0), ...(vote === 0 ? {} : { vote }), boot: viewOf(payload).getUint32(10, true) };
}

function markerIn(payload: Uint8Array): object {
  return {
    index: uint64At(payload, 0),
    term: uint64At(payload, 8),
    checksum: viewOf(payload).getUint32(40, true),
    commitIndex: uint64At(payload, 16),
    beginIndex: uint64At(payload, 24),
    lastSequence: uint64At(payload, 32),
  };
}
