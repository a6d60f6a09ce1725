/** The callers and the kinds of calls, as released. */

import type { Action, ActorId, Permission, RateLimit } from '../../../base/index.js';
import type { EventId } from '../../../event/index.js';

export type Call<Request, Response> = (caller: Caller, request: Request, signal?: AbortSignal) => Promise<Response>;

export type StreamingCall<Request, Part> = (
  caller: Caller,
  request: Request,
  sink: Sink<Part>,
  signal: AbortSignal,
) => Promise<void>;

export type IteratedCall<Request, Part> = (
  caller: Caller,
  request: Request,
  signal: AbortSignal,
) => AsyncGenerator<Part, void, undefined>;

interface Sink<Part> {
  send(part: Part): Promise<void> | undefined;
  whenOpen?(): Promise<void> | undefined;
  readonly encoded?: EncodedSink | undefined;
}

export interface Caller {
  readonly principal: string;
  readonly permissions: readonly Permission[];
  readonly account?: Account;
  readonly accountRef?: string;
  readonly expiresMs?: number;
  readonly rateLimits?: readonly RateLimit[];
  readonly meter?: CallMeter;
  readonly address?: string;
  readonly via?: ActorId;
}

interface Account {
  readonly kind: 'key' | 'user';
  readonly name: string;
  readonly fingerprint: string;
}

interface CallMeter {
  call(action: Action): void;
  events(count: number): void;
  again(): CallMeter;
}

interface EncodedSink {
  readonly format: 'json' | 'ndjson' | 'sse' | 'cloud-events' | 'protobuf';
  send(events: EncodedEvents): Promise<void> | undefined;
}

interface EncodedEvents {
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly eventBytes: number;
  readonly lastId: EventId;
}
