import { ByteSink, ByteSource } from '../../base/index.js';
import { decodeContent, encodeContent } from '../content.js';

const LINE_END = 0x0a;

interface FirstLine {
  readonly hasKeys?: true;
  readonly groups?: { readonly all: readonly { readonly webhook?: object }[] };
}

/**
 * Cuts the idempotency keys out of an encoded stream state, without decoding its large tables. Returns undefined if it
 * has none. `StreamMachine.encodeInSteps` defines the layout.
 */
export function stateWithoutKeys(state: Uint8Array): Uint8Array | undefined {
  const lineEnd = state.indexOf(LINE_END);
  if (lineEnd === -1) return undefined;
  const { hasKeys, ...rest } = decodeContent<FirstLine>('the state of a stream', state.subarray(0, lineEnd));
  if (hasKeys === undefined) return undefined;
  let keysAt = lineEnd + 1;
  for (const { webhook } of rest.groups?.all ?? [])
    if (webhook !== undefined) keysAt = state.indexOf(LINE_END, keysAt) + 1;
  const keys = new ByteSource(state.subarray(keysAt));
  keys.prefixed();
  const sink = new ByteSink(state.byteLength);
  for (const part of [encodeContent(rest), state.subarray(lineEnd, keysAt), state.subarray(keysAt + keys.position)])
    sink.append(part, 0, part.byteLength);
  return sink.bytes;
}
