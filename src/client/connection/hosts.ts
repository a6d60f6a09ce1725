import { type FlotillaError, hasCredentials, invalidArgument, LIMITS } from '../../base/index.js';
import { checkText, checkTexts } from '../arguments.js';

/** The port used when a host does not specify one. */
export const DEFAULT_PORT = 3000;

/**
 * The node addresses known to a client: the configured hosts in order, followed by discovered cluster members. One
 * address is preferred at any time, and `failed` advances to the next.
 */
export class Hosts {
  private readonly addresses: string[];
  private readonly seedCount: number;
  private current: string;

  /** If given another `Hosts`, shares its address list but keeps a separate preferred address. */
  constructor(hosts: string | readonly string[] | Hosts) {
    if (hosts instanceof Hosts) {
      this.addresses = hosts.addresses;
      this.seedCount = hosts.seedCount;
      this.current = hosts.current;
      return;
    }
    const list = typeof hosts === 'string' ? hosts.split(',') : hosts;
    checkTexts(list, 'hosts');
    this.addresses = [...new Set(list.map((host) => parseHost(host)))];
    this.seedCount = this.addresses.length;
    this.current = this.addresses[0] ?? '';
    if (this.addresses.length === 0) throw invalidArgument('hosts: at least one HOST[:PORT] is required');
    if (this.addresses.length > LIMITS.clientHosts) {
      throw invalidArgument(`hosts: ${this.addresses.length} hosts exceed the limit of ${LIMITS.clientHosts}`);
    }
  }

  get preferred(): string {
    return this.current;
  }

  get all(): readonly string[] {
    return this.addresses;
  }

  /**
   * Adds a discovered member's address, ignoring unusable ones. If the list is full, evicts the oldest discovered
   * address that is not the preferred one.
   */
  learn(address: string): void {
    const { addresses, preferred } = this;
    if (addresses.includes(address) || address === '' || address.endsWith(':0')) return;
    if (addresses.length >= LIMITS.clientHosts) {
      const oldest = addresses.findIndex((each, position) => position >= this.seedCount && each !== preferred);
      if (oldest === -1) return;
      addresses.splice(oldest, 1);
    }
    addresses.push(address);
  }

  /** Makes `address` the one to try first, adding it if it is new. */
  prefer(address: string): void {
    this.learn(address);
    if (this.addresses.includes(address)) this.current = address;
  }

  /** Advances to the next address, unless another call has already moved away from `address`. */
  failed(address: string): void {
    if (this.preferred === address) this.current = this.after(address);
  }

  /** Returns the address after `address` in round-robin order, for callers that track their own position. */
  after(address: string): string {
    return this.addresses[(this.addresses.indexOf(address) + 1) % this.addresses.length] ?? this.preferred;
  }
}

/** Normalizes `HOST`, `HOST:PORT`, `[IPV6]` or `[IPV6]:PORT` to HOST:PORT, or throws INVALID_ARGUMENT. */
export function parseHost(text: string, defaultPort: number = DEFAULT_PORT): string {
  const refused = (why: string): FlotillaError =>
    invalidArgument(`host ${JSON.stringify(text)}: ${why}; use HOST or HOST:PORT`);
  checkText(text, 'host');
  // A key is a valid host name, so it would be sent to a name server.
  if (hasCredentials(text))
    throw invalidArgument('host: contains a secret; use HOST or HOST:PORT, and pass an API key or token separately');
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
