/** The syntax of connection strings. A typo can move the secret into any part, so errors quote no values. */
import { containsSecret, DEFAULT_PORT, invalidArgument, LIMITS, normalizeHost } from '../base/index.ts';
import { checkStreamName } from '../event/index.ts';

/** How a client reaches a cluster and verifies its nodes. */
export interface Endpoint {
  readonly isSecure: boolean;
  /** Each as HOST:PORT. */
  readonly hosts: readonly string[];
  /** The SHA-256 hashes of the trusted CAs' public keys, in lower-case hex. If empty, the default roots apply. */
  readonly fingerprints: readonly string[];
  readonly discover: boolean;
}

export interface ConnectionString extends Endpoint {
  /** An API key or a token. */
  readonly secret: string | undefined;
  readonly stream: string | undefined;
}

type Refusal = (problem: string) => Error;

/** Errors mask the credentials of any URL, so the placeholder for the key cannot directly follow the scheme. */
const FORM = 'flotilla://HOST:PORT/STREAM, or for TLS, flotillas:// and then APIKEY@HOST:PORT/STREAM?ca=FINGERPRINT';

/** Whether the value is meant as a connection string. It may still be malformed. */
export function isConnectionString(value: unknown): value is string {
  return typeof value === 'string' && /^\s*flotillas?:\//i.test(value);
}

/** Throws INVALID_ARGUMENT, or the result of `refused`, with a message that names the malformed part. */
export function parseConnectionString(text: string, refused: Refusal = invalidArgument): ConnectionString {
  const trimmed = text.trim();
  if (trimmed === '') throw refused(`the connection string is empty; use ${FORM}`);
  if (/^["']/.test(trimmed)) throw refused('a quotation mark precedes the scheme; remove the quotes from the value');
  const [, scheme, authority = '', path = '', query = ''] =
    /^(flotillas?):\/\/([^/?]*)([^?]*)(?:\?(.*))?$/is.exec(trimmed) ?? [];
  if (scheme === undefined) throw refused(`the scheme is not flotilla:// or flotillas://; use ${FORM}`);
  if (trimmed.includes('#')) throw refused('a fragment ("#") is not supported; remove it');
  if (`${path}${query}`.includes('@')) throw refused(`the API key is misplaced, or contains "/" or "?"; use ${FORM}`);
  const isSecure = scheme.toLowerCase() === 'flotillas';
  const at = authority.lastIndexOf('@');
  if (at >= 0 && !isSecure) throw refused('an API key is sent only over TLS; use the scheme flotillas://');
  const secret = at < 0 ? undefined : secretOf(authority.slice(0, at), refused);
  const hosts = hostsOf(authority.slice(at + 1), refused);
  const stream = streamOf(path, refused);
  const { fingerprints, discover } = parametersOf(query, refused);
  if (fingerprints.length > 0 && !isSecure) throw refused('the parameter "ca" needs TLS; use the scheme flotillas://');
  return { isSecure, secret, hosts, stream, fingerprints, discover };
}

/** Leaves out the secret if there is no TLS: an unsecured cluster does not ask for it. */
export function formatConnectionString(parts: ConnectionString): string {
  const { isSecure, secret, hosts, stream, fingerprints, discover } = parts;
  const query = [
    fingerprints.length > 0 ? `ca=${fingerprints.join(',')}` : [],
    discover ? [] : 'discover=false',
  ].flat();
  return [
    isSecure ? 'flotillas://' : 'flotilla://',
    secret === undefined || !isSecure ? '' : `${encodeURIComponent(secret)}@`,
    hosts.join(','),
    stream === undefined ? '' : `/${stream}`,
    query.length === 0 ? '' : `?${query.join('&')}`,
  ].join('');
}

/** The stream for an API key's connection string: `preferred` if the key may use it, or else the key's only stream. */
export function streamForKey(
  permissions: readonly { readonly streams: readonly string[] }[],
  preferred?: string,
): string | undefined {
  if (permissions.some(({ streams }) => streams.length === 0)) return preferred;
  const names = new Set(permissions.flatMap(({ streams }) => streams));
  if ([...names].some((name) => name.toLowerCase() === preferred?.toLowerCase())) return preferred;
  return names.size === 1 ? [...names].find(isStreamName) : undefined;
}

function secretOf(text: string, refused: Refusal): string {
  const secret = decoded(text, 'the API key', refused);
  if (secret === '' || secret === 'undefined') throw refused('the API key before "@" is missing; is its variable set?');
  if (secret.includes(':')) throw refused('the API key contains ":"; write only the key before "@", without a user');
  if (!/^[!-?A-~]+$/.test(secret))
    throw refused('the API key contains "@", a space or a character outside printable ASCII; copy it again');
  return secret;
}

function hostsOf(text: string, refused: Refusal): string[] {
  // A key is a valid host name, so it would be sent to a name server.
  if (containsSecret(text)) throw refused('the host contains a secret; write the API key first, followed by "@"');
  const hosts = text.split(',');
  if (hosts.length > LIMITS.clientHosts)
    throw refused(`${hosts.length} hosts exceed the limit of ${LIMITS.clientHosts}`);
  return hosts.map((host, index) =>
    normalizeHost(host, DEFAULT_PORT, (why) => refused(`host ${index + 1}: ${why}; use HOST or HOST:PORT`)),
  );
}

function streamOf(path: string, refused: Refusal): string | undefined {
  if (path === '' || path === '/') return undefined;
  const stream = decoded(path.slice(1).replace(/\/$/, ''), 'the stream', refused);
  if (isStreamName(stream) && !containsSecret(stream)) return stream;
  throw refused('the stream is not a valid name; write one stream name after the hosts, as in /orders');
}

function isStreamName(name: string): boolean {
  try {
    checkStreamName(name, 'stream');
    return true;
  } catch {
    return false;
  }
}

function parametersOf(query: string, refused: Refusal): Pick<Endpoint, 'fingerprints' | 'discover'> {
  const values = new Map<string, string>();
  for (const pair of query.split('&').filter((each) => each !== '')) {
    const [name = ''] = pair.split('=', 1);
    const part = /^[\w-]{1,24}$/.test(name) ? `the parameter "${name}"` : 'a parameter';
    if (name !== 'ca' && name !== 'discover') throw refused(`${part} is unknown; valid parameters: ca, discover`);
    if (values.has(name))
      throw refused(`${part} is repeated${name === 'ca' ? '; separate its values with commas' : ''}`);
    values.set(name, decoded(pair.slice(name.length + 1), part, refused).toLowerCase());
  }
  const discover = values.get('discover') ?? 'true';
  if (discover !== 'true' && discover !== 'false') throw refused('the parameter "discover" is neither true nor false');
  const fingerprints = [...new Set(values.get('ca')?.split(','))];
  if (!fingerprints.every((each) => /^[0-9a-f]{64}$/.test(each)))
    throw refused(
      'the parameter "ca" is not a fingerprint of 64 hex digits; get it with "flotilla cluster ca --fingerprint"',
    );
  return { fingerprints, discover: discover === 'true' };
}

function decoded(text: string, part: string, refused: Refusal): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw refused(`${part} has an invalid "%" escape`);
  }
}
