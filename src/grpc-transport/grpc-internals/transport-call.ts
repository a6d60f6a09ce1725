import type { ClientHttp2Stream } from 'node:http2';
import type { ClientReadableStream } from '@grpc/grpc-js';

/** The lowest layer of a grpc-js client call. The layers above it cost several promises and ticks per message. */
export interface TransportCall {
  readonly http2Stream: ClientHttp2Stream;
  /** Receives each complete response with its prefix, after the size check. */
  tryPush(framed: Buffer): void;
}

/** The private fields that lead there, in a call without interceptors. */
interface Layers {
  readonly call?: {
    readonly call?: {
      readonly child?: { readonly underlyingCalls?: readonly { readonly call: { readonly child?: TransportCall } }[] };
    };
  };
}

/** Call it once the response headers have arrived. Returns undefined for a call within this process. */
export function transportCallOf(surface: ClientReadableStream<unknown>): TransportCall | undefined {
  return (surface as Layers).call?.call?.child?.underlyingCalls?.at(-1)?.call.child;
}
