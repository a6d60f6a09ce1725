/**
 * The port used when a host does not specify one.
 *
 * @deprecated In an application, omit the port from `hosts` or `url`.
 */
export const DEFAULT_PORT = 3000;

/**
 * Normalizes `HOST`, `HOST:PORT`, `[IPV6]` or `[IPV6]:PORT` to HOST:PORT. Throws the result of `refused`, whose
 * argument does not quote the text.
 */
export function normalizeHost(text: string, defaultPort: number, refused: (why: string) => Error): string {
  const trimmed = text.trim();
  if (trimmed === '') throw refused('it is empty');
  const bracket = trimmed.startsWith('[') ? trimmed.indexOf(']') : -1;
  if (trimmed.startsWith('[') && bracket < 0) throw refused('"[" has no "]"');
  const colon = trimmed.indexOf(':', bracket + 1);
  const host = colon < 0 ? trimmed : trimmed.slice(0, colon);
  const port = colon < 0 ? String(defaultPort) : trimmed.slice(colon + 1);
  if (port.includes(':')) throw refused('an IPv6 address needs brackets');
  if (host === '' || host === '[]') throw refused('the host is missing');
  if (!/^[0-9]{1,5}$/.test(port) || Number(port) < 1 || Number(port) > 65535)
    throw refused('the port is not a number from 1 to 65535');
  if (!/^(\[[0-9A-Fa-f:.%]+\]|[A-Za-z0-9._-]+)$/.test(host)) throw refused('the host name contains invalid characters');
  return `${host}:${Number(port)}`;
}
