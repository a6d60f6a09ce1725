import { invalidArgument, LIMITS } from '../base/index.ts';
import { excerpt } from '../event/index.ts';

type Headers = Readonly<Record<string, string>>;

/** A token, as defined in RFC 9110. */
const NAME = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/;
const VALUE = /^[\t -~]*$/;

/** Headers that cannot be overridden, because they describe the body, its signature or the connection. */
const RESERVED: ReadonlySet<string> = new Set([
  ...['webhook-id', 'webhook-timestamp', 'webhook-signature'],
  ...['content-type', 'content-length', 'content-encoding', 'accept-encoding', 'transfer-encoding'],
  ...['host', 'connection', 'keep-alive', 'proxy-connection', 'upgrade', 'expect', 'te', 'trailer'],
]);

/** Throws INVALID_ARGUMENT. Messages quote neither values nor invalid names, which may contain a value. */
export function checkHeaders(headers: Headers): void {
  const entries = Object.entries(headers);
  if (entries.length > LIMITS.webhookHeaders)
    throw invalidArgument(`headers: ${entries.length} headers exceed the limit of ${LIMITS.webhookHeaders}`);
  const bytes = entries.reduce((sum, [name, value]) => sum + name.length + value.length, 0);
  if (bytes > LIMITS.webhookHeaderBytes)
    throw invalidArgument(`headers: ${bytes} bytes exceed the limit of ${LIMITS.webhookHeaderBytes}`);
  const seen = new Set<string>();
  for (const [name, value] of entries) {
    if (!NAME.test(name))
      throw invalidArgument(`headers: header ${seen.size + 1} has an invalid name; use letters, digits and hyphens`);
    const key = name.toLowerCase();
    if (RESERVED.has(key)) throw invalidArgument(`headers: ${excerpt(name)} is reserved and cannot be set`);
    if (seen.has(key)) throw invalidArgument(`headers: ${excerpt(name)} is specified twice`);
    if (!VALUE.test(value))
      throw invalidArgument(`headers: the value of ${excerpt(name)} must be printable ASCII without line breaks`);
    seen.add(key);
  }
}

/** Shorter header values are not masked, because that would garble responses and protect nothing. */
const SECRET_LENGTH_MIN = 4;

/** Masks header values that the receiver echoes, before its response is stored. */
export function redact(response: string, headers: Headers = {}): string {
  const secrets = Object.values(headers)
    // A receiver may quote the credential without its scheme, such as "Bearer".
    .flatMap((value) => [value.trim(), value.trim().replace(/^\S+\s+/, '')])
    .flatMap((secret) => [secret, JSON.stringify(secret).slice(1, -1), encodeURIComponent(secret)])
    .filter(({ length }) => length >= SECRET_LENGTH_MIN)
    .sort((left, right) => right.length - left.length);
  return secrets.reduce((text, secret) => maskEnd(text.replaceAll(secret, '***'), secret), response);
}

/** Masks a partial secret at the end of a truncated response. */
function maskEnd(text: string, secret: string): string {
  for (let length = Math.min(text.length, secret.length); length >= SECRET_LENGTH_MIN; length--)
    if (text.endsWith(secret.slice(0, length))) return `${text.slice(0, -length)}***`;
  return text;
}
