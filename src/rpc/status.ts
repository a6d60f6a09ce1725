import { constants, type OutgoingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import { status as GrpcStatus, Metadata, type StatusObject } from '@grpc/grpc-js';
import { ERRORS, type ErrorCode, errorFromRecord, FlotillaError, isErrorCode } from '../base/index.js';
import { isAmbiguous, isEncodingFailure, mayHaveBeenSent, plainWords, whyUnconnected } from './grpc-internals/index.js';

/** Trailers of a failed call: our stable code, and HOST:PORT of the leader where it is known. */
const CODE_TRAILER = 'flotilla-code';
const LEADER_TRAILER = 'flotilla-leader';
const NO_EFFECT_TRAILER = 'flotilla-no-effect';
/** Milliseconds before the next attempt; gRPC's own name: clients with a retry policy of theirs obey it. */
const RETRY_TRAILER = 'grpc-retry-pushback-ms';

/** Characters of a message that travel; beyond them the trailers would burst the receiver's limit. */
const MESSAGE_LENGTH_MAX = 1024;

export function callerGone(): FlotillaError {
  return new FlotillaError('CANCELLED', 'the caller disconnected');
}

/** The error to show to a caller. Unexpected errors reveal no details. */
export function publicError(error: unknown): FlotillaError {
  return error instanceof FlotillaError ? error : new FlotillaError('INTERNAL', "internal error; see the node's log");
}

/** Whether a call failed because the server does not have its method. */
export function isUnknownMethod({ cause }: FlotillaError): boolean {
  return Reflect.get(new Object(cause), 'code') === GrpcStatus.UNIMPLEMENTED;
}

/** The status that a failed handler answers with. */
export function statusFromError(error: unknown): StatusObject {
  const { code, message, leader, retryAfterMs, hadNoEffect } = publicError(error);
  const metadata = metadataOf({ [CODE_TRAILER]: code });
  if (leader !== undefined && /^[\x21-\x7e]+$/.test(leader)) metadata.set(LEADER_TRAILER, leader);
  if (retryAfterMs !== undefined) metadata.set(RETRY_TRAILER, String(retryAfterMs));
  if (hadNoEffect === true) metadata.set(NO_EFFECT_TRAILER, 'true');
  return { code: GrpcStatus[ERRORS[code].grpc], details: transportable(message), metadata };
}

/**
 * Ends a stream at once, and what waits to leave by it. After `close` alone Node.js lets a stream go when the
 * connection takes nothing and then breaks, without a word to nghttp2: that sends empty frames for it for ever, in one
 * turn of the event loop that takes all memory.
 */
export function resetStream(stream: ServerHttp2Stream, code: number): void {
  stream.close(code);
  stream.destroy();
}

/** Ends a stream of which grpc-js knows nothing, or should hear no more. `headers` win over what the error says. */
export function refuseStream(stream: ServerHttp2Stream, error: unknown, headers: OutgoingHttpHeaders = {}): void {
  stream.on('error', () => undefined);
  // The rest of the request is passed over.
  stream.resume();
  if (stream.headersSent || stream.destroyed) {
    resetStream(stream, constants.NGHTTP2_ENHANCE_YOUR_CALM);
    return;
  }
  const { code, details, metadata } = statusFromError(error);
  const answer = {
    [constants.HTTP2_HEADER_STATUS]: constants.HTTP_STATUS_OK,
    [constants.HTTP2_HEADER_CONTENT_TYPE]: 'application/grpc+proto',
    [STATUS_HEADER]: code,
    'grpc-message': encodeURI(details),
  };
  stream.respond({ ...answer, ...metadata.toHttp2Headers(), ...headers }, { endStream: true });
}

/**
 * Adds our code to the trailers of a call that grpc-js itself has failed: a caller that compares codes finds one in
 * every refusal.
 */
export function withCode(headers: OutgoingHttpHeaders): OutgoingHttpHeaders {
  const status = headers[STATUS_HEADER];
  if (status === undefined || Number(status) === GrpcStatus.OK || headers[CODE_TRAILER] !== undefined) return headers;
  return { ...headers, [CODE_TRAILER]: CODES[Number(status)] ?? 'OUTCOME_UNKNOWN' };
}

const STATUS_HEADER = 'grpc-status';

/**
 * What a status means that comes without our code: from grpc-js on either side, or from what lies between. An outcome
 * that is not certain is never called a failure.
 */
const CODES: Readonly<Record<number, ErrorCode>> = {
  [GrpcStatus.CANCELLED]: 'CANCELLED',
  [GrpcStatus.DEADLINE_EXCEEDED]: 'DEADLINE_EXCEEDED',
  [GrpcStatus.UNIMPLEMENTED]: 'FOREIGN_NODE',
  [GrpcStatus.INVALID_ARGUMENT]: 'INVALID_ARGUMENT',
  [GrpcStatus.UNAUTHENTICATED]: 'UNAUTHENTICATED',
  [GrpcStatus.PERMISSION_DENIED]: 'PERMISSION_DENIED',
  [GrpcStatus.NOT_FOUND]: 'NOT_FOUND',
  [GrpcStatus.RESOURCE_EXHAUSTED]: 'MESSAGE_TOO_LARGE',
};

/** grpc-js percent-encodes messages with encodeURI, which throws on half a surrogate pair. */
function transportable(message: string): string {
  const cut = message.length > MESSAGE_LENGTH_MAX ? `${message.slice(0, MESSAGE_LENGTH_MAX)}…` : message;
  return cut.replace(/\p{Surrogate}/gu, '\uFFFD');
}

function codeOfTransport(failed: StatusObject): ErrorCode {
  if (isEncodingFailure(failed)) return 'INTERNAL';
  return isAmbiguous(failed) ? 'OUTCOME_UNKNOWN' : (CODES[failed.code] ?? 'OUTCOME_UNKNOWN');
}

const HINTS: Partial<Record<ErrorCode, string>> = {
  OUTCOME_UNKNOWN: 'the call was interrupted before a response arrived',
  FOREIGN_NODE: 'does not support this call; check that it is a Flotilla node of this version',
};

/**
 * The error that a failed call means. Our code in the trailers wins. Without it the status is the transport's: then
 * UNREACHABLE says that nothing was sent, and OUTCOME_UNKNOWN that something may have been.
 */
export function errorFromStatus(failed: StatusObject, { address }: { readonly address: string }): FlotillaError {
  const { details, metadata } = failed;
  const told = textOf(metadata, CODE_TRAILER);
  if (told !== undefined && isErrorCode(told))
    return errorFromRecord(
      {
        code: told,
        message: details,
        leader: textOf(metadata, LEADER_TRAILER),
        retryAfterMs: Number(textOf(metadata, RETRY_TRAILER)),
        hadNoEffect: textOf(metadata, NO_EFFECT_TRAILER) === 'true',
      },
      failed.code === GrpcStatus.UNIMPLEMENTED ? failed : undefined,
    );
  if (!mayHaveBeenSent(failed))
    return new FlotillaError('UNREACHABLE', `${address}: can't be reached: ${whyUnconnected(details)}`, {
      cause: failed,
    });
  const code = codeOfTransport(failed);
  const hint = HINTS[code];
  const words = plainWords(details);
  const why = hint === undefined ? words : `${hint}: ${words}`;
  return new FlotillaError(code, `${address}: ${why}`, { cause: failed });
}

export function textOf(metadata: Metadata, key: string): string | undefined {
  const value = metadata.get(key)[0];
  return typeof value === 'string' ? value : undefined;
}

export function metadataOf(values: Readonly<Record<string, string>> = {}): Metadata {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(values)) metadata.set(key, value);
  return metadata;
}
