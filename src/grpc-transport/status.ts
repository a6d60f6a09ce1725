import { constants, type OutgoingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import { status as GrpcStatus, Metadata, type StatusObject } from '@grpc/grpc-js';
import { ERRORS, type ErrorCode, errorFromRecord, FlotillaError, isErrorCode } from '../base/index.ts';
import {
  cleanDetails,
  connectionFailure,
  isAmbiguous,
  isEncodingFailure,
  mayHaveBeenSent,
  transportable,
} from './grpc-internals/index.ts';
import { connectionError, interruptedCallError } from './transport-errors.ts';

/** Trailers of a failed call: the stable error code and reason, and the leader's HOST:PORT if known. */
const CODE_TRAILER = 'flotilla-code';
const REASON_TRAILER = 'flotilla-reason';
const LEADER_TRAILER = 'flotilla-leader';
const NO_EFFECT_TRAILER = 'flotilla-no-effect';
/** The retry delay in milliseconds. This is a standard gRPC trailer, which clients with a retry policy obey. */
const RETRY_TRAILER = 'grpc-retry-pushback-ms';

/** The error to show to a caller. Unexpected errors reveal no details. */
export function publicError(error: unknown): FlotillaError {
  return error instanceof FlotillaError ? error : new FlotillaError('INTERNAL', "internal error; see the node's log");
}

/** Whether a call failed because the server does not have its method. */
export function isUnknownMethod({ cause }: FlotillaError): boolean {
  return Reflect.get(new Object(cause), 'code') === GrpcStatus.UNIMPLEMENTED;
}

/** Converts a handler's error to a gRPC status. */
export function statusFromError(error: unknown): StatusObject {
  const { code, message, reason, leader, retryAfterMs, hadNoEffect } = publicError(error);
  const metadata = metadataOf({ [CODE_TRAILER]: code });
  if (reason !== undefined) metadata.set(REASON_TRAILER, reason);
  if (leader !== undefined && /^[\x21-\x7e]+$/.test(leader)) metadata.set(LEADER_TRAILER, leader);
  if (retryAfterMs !== undefined) metadata.set(RETRY_TRAILER, String(retryAfterMs));
  if (hadNoEffect === true) metadata.set(NO_EFFECT_TRAILER, 'true');
  return { code: GrpcStatus[ERRORS[code].grpc], details: transportable(message), metadata };
}

/** Keyed by the trailers, because grpc-js copies the rest of a status. */
const CONNECTION_ERRORS = new WeakMap<Metadata, FlotillaError>();

/** The status of an in-process call that did not start. A connection error reaches the caller as the same object. */
export function statusOfUnsent(error: unknown): StatusObject {
  const status = statusFromError(error);
  if (error instanceof FlotillaError && error.code === 'UNREACHABLE') CONNECTION_ERRORS.set(status.metadata, error);
  return status;
}

/**
 * Resets a stream immediately and discards its pending output. `close` alone is not enough: if the connection stalls
 * and then breaks, Node.js releases the stream without notifying nghttp2, which then generates empty frames in an
 * endless loop until memory runs out.
 */
export function resetStream(stream: ServerHttp2Stream, code: number): void {
  stream.close(code);
  stream.destroy();
}

const RESPONSE_HEADERS = {
  [constants.HTTP2_HEADER_STATUS]: constants.HTTP_STATUS_OK,
  [constants.HTTP2_HEADER_CONTENT_TYPE]: 'application/grpc+proto',
};

/** Fails a stream directly, bypassing grpc-js. `headers` override those derived from the error. */
export function rejectStream(stream: ServerHttp2Stream, error: unknown, headers: OutgoingHttpHeaders = {}): void {
  stream.on('error', () => undefined);
  // Discard the rest of the request.
  stream.resume();
  if (stream.headersSent || stream.destroyed) {
    resetStream(stream, constants.NGHTTP2_ENHANCE_YOUR_CALM);
    return;
  }
  const { code, details, metadata } = statusFromError(error);
  const answer = { ...RESPONSE_HEADERS, [STATUS_HEADER]: code, 'grpc-message': encodeURI(details) };
  stream.respond({ ...answer, ...metadata.toHttp2Headers(), ...headers }, { endStream: true });
}

/** Adds a Flotilla error code to the trailers of a call that grpc-js itself failed, so that every failure has one. */
export function withCode(headers: OutgoingHttpHeaders): OutgoingHttpHeaders {
  const status = headers[STATUS_HEADER];
  if (status === undefined || Number(status) === GrpcStatus.OK || headers[CODE_TRAILER] !== undefined) return headers;
  return { ...headers, [CODE_TRAILER]: CODES[Number(status)] ?? 'OUTCOME_UNKNOWN' };
}

const STATUS_HEADER = 'grpc-status';

/**
 * Ends a call with the status of a lost connection, after the responses that it has already sent. A reset has no code
 * for that: gRPC takes the others to mean a bug, a cancellation or a call that has not started. The status has no
 * Flotilla code, so that clients treat the outcome as unknown and turn to another node.
 */
export function endAsUnavailable(stream: ServerHttp2Stream, reason: string): void {
  const status = { [STATUS_HEADER]: GrpcStatus.UNAVAILABLE, 'grpc-message': encodeURI(reason) };
  // Discard the rest of the request.
  stream.resume();
  if (stream.headersSent) stream.once('wantTrailers', () => stream.sendTrailers(status)).end();
  else stream.respond({ ...RESPONSE_HEADERS, ...status }, { endStream: true });
}

/**
 * Error codes for statuses without a Flotilla code, which come from grpc-js on either side or from a proxy. An
 * uncertain outcome must never map to a definite failure.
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

function codeOfTransport(failed: StatusObject): ErrorCode {
  if (isEncodingFailure(failed)) return 'INTERNAL';
  return isAmbiguous(failed) ? 'OUTCOME_UNKNOWN' : (CODES[failed.code] ?? 'OUTCOME_UNKNOWN');
}

const HINTS: Partial<Record<ErrorCode, string>> = {
  OUTCOME_UNKNOWN: 'the call was interrupted before a response arrived',
  FOREIGN_NODE: 'does not support this call; check that it is a Flotilla node of this version',
};

/**
 * Converts a failed call's status to an error, using the Flotilla code in its trailers if there is one. Otherwise it is
 * a transport failure: UNREACHABLE means that nothing was sent, and OUTCOME_UNKNOWN that something may have been.
 */
export function errorFromStatus(
  failed: StatusObject,
  { address }: { readonly address: string },
  usesDefaultRoots = false,
): FlotillaError {
  const { details, metadata } = failed;
  const local = CONNECTION_ERRORS.get(metadata);
  if (local !== undefined) return local;
  const reportedCode = textOf(metadata, CODE_TRAILER);
  if (reportedCode !== undefined && isErrorCode(reportedCode))
    return errorFromRecord(
      {
        code: reportedCode,
        message: details,
        reason: textOf(metadata, REASON_TRAILER),
        leader: textOf(metadata, LEADER_TRAILER),
        retryAfterMs: Number(textOf(metadata, RETRY_TRAILER)),
        hadNoEffect: textOf(metadata, NO_EFFECT_TRAILER) === 'true',
      },
      failed.code === GrpcStatus.UNIMPLEMENTED ? failed : undefined,
    );
  const isTimeout = failed.code === GrpcStatus.DEADLINE_EXCEEDED;
  if (!mayHaveBeenSent(failed)) {
    const { text, reason } = connectionFailure(details, usesDefaultRoots);
    return connectionError(address, text, { cause: failed, reason, isTimeout });
  }
  const code = codeOfTransport(failed);
  const hint = HINTS[code];
  const words = cleanDetails(details);
  const why = hint === undefined ? words : `${hint}: ${words}`;
  return interruptedCallError(code, address, why, { cause: failed, isTimeout });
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
