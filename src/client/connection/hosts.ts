import { invalidArgument, LIMITS, parseHost } from '../../base/index.ts';
import { checkTexts } from '../options/arguments.ts';

/**
 * The node addresses known to a client: the configured hosts in order, followed by discovered cluster members. One
 * address is preferred at any time, and `failed` advances to the next.
 */
export class Hosts {
  private readonly addresses: string[];
  private readonly seedCount: number;
  /** @internal */
  readonly discovers: boolean;
  private current: string;

  /** If given another `Hosts`, shares its address list but keeps a separate preferred address. */
  constructor(hosts: string | readonly string[] | Hosts, discovers = true) {
    this.discovers = hosts instanceof Hosts ? hosts.discovers : discovers;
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

  /** @internal Whether the client may connect to an address that a node has reported. */
  allows(address: string): boolean {
    return this.discovers || this.addresses.includes(address);
  }

  /**
   * Adds a discovered member's address, ignoring unusable ones. If the list is full, evicts the oldest discovered
   * address that is not the preferred one.
   */
  learn(address: string): void {
    const { addresses, preferred } = this;
    if (!this.discovers || addresses.includes(address) || address === '' || address.endsWith(':0')) return;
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
