/** Interprets the error messages of grpc-js, which are not part of its API. */
import { status as GrpcStatus, type StatusObject } from '@grpc/grpc-js';
import type { ErrorReason } from '../../base/index.ts';

/** grpc-js also uses these codes for a reset stream. They have their usual meaning only with these words. */
const UNAMBIGUOUS_DETAILS: Readonly<Record<number, string>> = {
  [GrpcStatus.CANCELLED]: 'on client',
  [GrpcStatus.RESOURCE_EXHAUSTED]: 'larger than',
};

/** Whether the status code may stand for a reset stream instead of its usual meaning. */
export function isAmbiguous({ code, details }: StatusObject): boolean {
  const words = UNAMBIGUOUS_DETAILS[code];
  return words !== undefined && !details.includes(words);
}

export function isEncodingFailure({ details }: StatusObject): boolean {
  return details.startsWith('Request message serialization failure');
}

/** The grpc-js messages for a call that never had a connection. */
const NEVER_SENT = new RegExp(
  '^(No connection established|Name resolution failed|Resolved|Channel has been shut down|' +
    'Channel closed before call started)',
);

/**
 * Whether any part of a failed call may have left this process. grpc-js reveals this only in its message, so any
 * unrecognized message counts as sent.
 */
export function mayHaveBeenSent({ code, details }: StatusObject): boolean {
  if (code === GrpcStatus.UNAVAILABLE) return !NEVER_SENT.test(details);
  if (code === GrpcStatus.DEADLINE_EXCEEDED)
    return !/Waiting for LB pick|waiting for name resolution|waiting for metadata filters/.test(details);
  return true;
}

/** Extracts the useful part of a connection error: the end of "… Last error: Error: connect ECONNREFUSED …". */
export function connectionFailure(
  details: string,
  usesDefaultRoots = false,
): { readonly text: string; readonly reason?: ErrorReason } {
  const text = cleanDetails(details)
    .replace(/^.*Last error: (Error: )?/s, '')
    .replace(/ \(\d{4}-\d\d-\d\dT[\d:.]+Z\)/g, '');
  const hints = usesDefaultRoots ? [MISSING_CA_HINT, ...CONNECTION_HINTS] : CONNECTION_HINTS;
  const hint = hints.find(([words]) => words.test(text))?.[1];
  if (hint !== undefined) return { text: `the server ${hint}: ${text}`, reason: 'PROTOCOL_MISMATCH' };
  return text.includes('ECONNREFUSED') ? { text, reason: 'CONNECTION_REFUSED' } : { text };
}

/** grpc-js passes on only the text of a connector's error. */
export const FINGERPRINT_MISMATCH = 'fingerprint mismatch';

const MISSING_CA_HINT = [
  /self.signed certificate|unable to (get|verify) .*certificate/,
  'has a certificate from a private CA, and no CA certificate was given (get it with "flotilla cluster ca", and pass ' +
    'it as ca or --ca, or add its fingerprint to the connection string)',
] as const;

const CONNECTION_HINTS: readonly (readonly [words: RegExp, hint: string])[] = [
  [/^Protocol error/, "does not speak gRPC (this may be a node's HTTP port)"],
  [/no application protocol/, 'does not offer HTTP/2 (this may be an HTTP port, or a proxy without gRPC)'],
  [/wrong version number/, 'does not use TLS (the cluster may have no key)'],
  [
    new RegExp(FINGERPRINT_MISMATCH),
    'presents no root certificate that matches "ca" in the connection string (get the current value with ' +
      '"flotilla cluster ca --fingerprint")',
  ],
  [
    /certificate (has expired|is not yet valid)/,
    'has a certificate that is not valid now (renew it, or fix the clock)',
  ],
  [/certificate's altnames/, 'has a certificate for another name (connect by a name that it covers)'],
  [/certificate/, 'has a certificate that the given CA did not sign (get the right one with "flotilla cluster ca")'],
  // The only symptom of a plaintext connection to a node that requires TLS.
  [
    /^Failed to connect$/,
    'closed the connection (the cluster may require TLS; specify its CA certificate or use flotillas://)',
  ],
];

/**
 * Removes noise from a grpc-js message: the resolution note, which is empty for an IP address, and the internal state
 * that follows a deadline error.
 */
export function cleanDetails(details: string): string {
  return details
    .replace(/\.? *Resolution note:.*$/s, '')
    .replace(/^Deadline exceeded after ([\d.]+)s.*$/s, 'no answer within $1 s')
    .replace(/^Received HTTP status code (?:404|405|415|505)$/, '$& (if this is a proxy, have it forward gRPC)');
}

/** Longer error messages are truncated, so that the trailers stay within the receiver's size limit. */
const MESSAGE_LENGTH_MAX = 1024;

/** Truncates a message and replaces lone surrogates, on which the `encodeURI` call in grpc-js would throw. */
export function transportable(message: string): string {
  const cut = message.length > MESSAGE_LENGTH_MAX ? `${message.slice(0, MESSAGE_LENGTH_MAX)}…` : message;
  return cut.replace(/\p{Surrogate}/gu, '\uFFFD');
}
