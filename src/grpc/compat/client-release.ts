import { type CallContext, CLIENT_VERSION_HEADER } from '../../rpc/index.js';

/** The two releases numbered 0.1.0. They need different responses to some identical requests. */
export type LegacyRelease = 'a8c31cb' | 'ad8c9e0';

export type ClientTraits = Pick<CallContext, 'metadata' | 'windowBytes'>;

/** Both 0.1.0 packages pin this version of grpc-js. */
const LEGACY_USER_AGENT = 'grpc-node-js/1.14.7';

/** Each release announces a fixed HTTP/2 window that users cannot configure. */
const RELEASE_BY_WINDOW = new Map<number | undefined, LegacyRelease>([
  [8 * 1024 * 1024, 'a8c31cb'],
  [3 * 1024 * 1024, 'ad8c9e0'],
]);

/**
 * Returns the 0.1.0 release whose protocol the caller expects, or undefined if the caller states its version. A client
 * that cannot be recognized (generated code, or one behind an HTTP/2 proxy) is assumed to be as old as the cluster.
 */
export function legacyReleaseOf(call: ClientTraits, foundedByA8c31cb: boolean): LegacyRelease | undefined {
  if (call.metadata(CLIENT_VERSION_HEADER) !== undefined) return undefined;
  const isPackaged = call.metadata('user-agent') === LEGACY_USER_AGENT;
  const recognized = isPackaged ? RELEASE_BY_WINDOW.get(call.windowBytes) : undefined;
  return recognized ?? (foundedByA8c31cb ? 'a8c31cb' : 'ad8c9e0');
}

/**
 * Whether an encoded zero from this caller is an explicit value, as in the `optional` fields of 0.1.0a. Most encoders
 * write a zero only for such a field, but protobuf.js, which Node programs commonly use, writes every zero that it is
 * given.
 */
export function sendsOptionalZeros(call: ClientTraits, release: LegacyRelease | undefined): boolean {
  if (release === undefined) return false;
  return release === 'a8c31cb' || call.metadata('user-agent')?.includes('grpc-node') !== true;
}
