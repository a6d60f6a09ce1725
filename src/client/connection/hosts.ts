import { type FlotillaError, invalidArgument, LIMITS } from '../../base/index.js';
import { checkText, checkTexts } from '../arguments.js';

/** The port used when a host does not specify one. */
export const DEFAULT_PORT = 3000;

/**
 * The nodes that a client knows: those it was given, in that order, then the members that these told of. One address is
 * preferred at any time; `failed` moves on to the next.
 */
export class Hosts {
  private readonly addresses: string[];
  private readonly givenCount: number;
  private current: string;

  /** Another `Hosts` shares its addresses with the new one, but each has its own preference. */
  constructor(hosts: string | readonly string[] | Hosts) {
    if (hosts instanceof Hosts) {
      this.addresses = hosts.addresses;
      this.givenCount = hosts.givenCount;
      this.current = hosts.current;
      return;
    }
    const list = typeof hosts === 'string' ? hosts.split(',') : hosts;
    checkTexts(list, 'hosts');
    this.addresses = [...new Set(list.map((host) => parseHost(host)))];
    this.givenCount = this.addresses.length;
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
   * Adds a member that a node told of; what can't be an address is left out. Where there are too many, the one that was
   * learned first makes room, unless it is in use.
   */
  learn(address: string): void {
    const { addresses, preferred } = this;
    if (addresses.includes(address) || address === '' || address.endsWith(':0')) return;
    if (addresses.length >= LIMITS.clientHosts) {
      const oldest = addresses.findIndex((each, position) => position >= this.givenCount && each !== preferred);
      if (oldest === -1) return;
      addresses.splice(oldest, 1);
    }
    addresses.push(address);
  }

  /** Makes `address` the one to try first; learns it where it is new. */
  prefer(address: string): void {
    this.learn(address);
    if (this.addresses.includes(address)) this.current = address;
  }

  /** Goes on to the next address, unless another call has already left `address`. */
  failed(address: string): void {
    if (this.preferred === address) this.current = this.after(address);
  }

  /** The address after `address` in the round, for a reader that keeps its own place. */
  after(address: string): string {
    return this.addresses[(this.addresses.indexOf(address) + 1) % this.addresses.length] ?? this.preferred;
  }
}

/** Normalizes `HOST`, `HOST:PORT`, `[IPV6]` or `[IPV6]:PORT` to HOST:PORT, or throws INVALID_ARGUMENT. */
export function parseHost(text: string, defaultPort: number = DEFAULT_PORT): string {
  const refused = (why: string): FlotillaError =>
    invalidArgument(`host ${JSON.stringify(text)}: ${why}; use HOST or HOST:PORT`);
  checkText(text, 'host');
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
