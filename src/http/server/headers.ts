import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import Negotiator from 'negotiator';
import { invalidArgument } from '../../base/index.ts';
import { excerpt } from '../../event/index.ts';

/** Returns the offered type that `Accept` prefers. Wildcards select none, so that the route's default applies. */
export function preferredType(headers: IncomingHttpHeaders, offers: readonly string[]): string | undefined {
  const accepted = new Negotiator({ headers }).mediaTypes().map((type) => type.toLowerCase());
  return accepted.find((type) => offers.includes(type));
}

/** The host that the client asked a proxy for, or undefined if the request shows no sign of a proxy. */
export function forwardedHost(headers: IncomingHttpHeaders): string | undefined {
  const isForwarded = 'x-forwarded-for' in headers || 'x-forwarded-proto' in headers;
  return headers['x-forwarded-host']?.toString().split(',')[0]?.trim() ?? (isForwarded ? headers.host : undefined);
}

const PATH = /^(?:\/[\w.~%!$&()*+;=:@-]+)*$/;
const DOT_SEGMENT = /\/(?:\.|%2e){1,2}(?:\/|$)/i;

/**
 * The path under which reverse proxies serve this node, without a trailing slash. Throws INVALID_ARGUMENT unless it is
 * a plain path, so that links never lead to another host.
 */
export function forwardedPrefix({ 'x-forwarded-prefix': header }: IncomingHttpHeaders): string {
  if (header === undefined) return '';
  const parts = String(header)
    .split(',')
    .map((part) => part.trim().replace(/\/$/, ''));
  if (parts.every((part) => PATH.test(part) && !DOT_SEGMENT.test(part))) return parts.join('');
  throw invalidArgument(`x-forwarded-prefix: ${excerpt(String(header))} is not a path such as /flotilla`);
}

/**
 * Headers that must have a single value. If one is repeated, Node.js drops the later values or joins all of them into a
 * new value.
 */
const SINGLE = /^(?:authorization$|content-type$|idempotency-key$|last-event-id$|ce-)/;

/** Headers that restrict a write and that no route evaluates. */
const UNSUPPORTED: ReadonlySet<string> = new Set(['if-match', 'if-none-match', 'if-unmodified-since']);

const MISSPELLINGS = [
  ['append-condition', /^(?:x[-_])?(?:flotilla[-_])?(?:append[-_]?)?conditions?$/],
  ['idempotency-key', /^(?:x[-_])?(?:flotilla[-_])?idempoten(?:cy|ce|t)[-_]?(?:key|id|token)$/],
] as const;

/**
 * Throws INVALID_ARGUMENT if serving the request would drop or alter a header that changes its meaning. Reduces
 * identical repeats of a header to one. `declared` lists the headers that the route reads.
 */
export function checkHeaders(
  { method, headers, headersDistinct }: Pick<IncomingMessage, 'method' | 'headers' | 'headersDistinct'>,
  declared: readonly string[],
): void {
  const isWrite = method !== 'GET' && method !== 'HEAD';
  const known = declared.map((name) => name.toLowerCase());
  for (const [name, values = []] of Object.entries(headersDistinct)) {
    if (values.length > 1 && SINGLE.test(name)) {
      if (new Set(values).size > 1) throw invalidArgument(`${name}: appears ${values.length} times; send it once`);
      headers[name] = values[0];
    }
    if (isWrite && !known.includes(name)) checkUndeclared(name, headers, known);
  }
  if ((headers['transfer-encoding'] ?? 'chunked').toLowerCase() !== 'chunked')
    throw invalidArgument('transfer-encoding: must be chunked; use content-encoding for compression');
}

function checkUndeclared(name: string, headers: IncomingHttpHeaders, known: readonly string[]): void {
  if (UNSUPPORTED.has(name) || name === 'append-condition')
    throw invalidArgument(`${name}: is not supported; only appends can be conditional, with append-condition`);
  if (name === 'content-range') throw invalidArgument(`${name}: is not supported; send the whole body`);
  for (const [intended, spellings] of MISSPELLINGS)
    if (spellings.test(name) && known.includes(intended) && headers[intended] === undefined)
      throw invalidArgument(`${name}: unknown header; did you mean ${intended}?`);
}
