import { BlockList, isIP, type LookupFunction } from 'node:net';
import { type NameLookups, nameLookups, socketLookup } from '../blocking-io/index.ts';

/** A network, such as 10.0.0.0/8. */
export interface Network {
  readonly address: string;
  readonly prefix: number;
}

/** The non-public IPv4 ranges, from IANA's special-purpose address registries. */
const IPV4 = [
  '0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 192.0.2.0/24',
  '192.88.99.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 224.0.0.0/4 240.0.0.0/4',
];
/** The only public IPv6 range. `IPV6` lists its exceptions, some of which can embed any IPv4 address. */
const GLOBAL_IPV6 = '2000::/3';
const IPV6 = ['2001::/23 2001:db8::/32 2002::/16 3fff::/20'];

/** Restricts webhooks to public addresses and the `allowed` networks. */
export class AddressGuard {
  private readonly allowed: BlockList;
  private readonly lookups: NameLookups;

  constructor(allowed: readonly Network[], lookups = nameLookups) {
    this.allowed = listOf(allowed);
    this.lookups = lookups;
  }

  /** Returns the reason why an address is blocked, or undefined if it is allowed. */
  rejectionOf(address: string): string | undefined {
    if (isPublic(address) || isIn(this.allowed, address)) return undefined;
    return `${address} is not a public address; to allow it, start every node with --webhook-allow ${address}`;
  }

  /** Replaces `dns.lookup`. The socket connects to exactly the checked addresses, which prevents DNS rebinding. */
  lookupFor(signal: AbortSignal): LookupFunction {
    return socketLookup(async (hostname, family) => {
      const addresses = await this.lookups.addressesOf(hostname, { signal, isForeign: true }, family);
      const open = addresses.filter(({ address }) => this.rejectionOf(address) === undefined);
      if (open.length > 0) return open;
      const refusals = addresses.map(({ address }) => this.rejectionOf(address));
      throw new Error(`${hostname}: ${refusals[0] ?? 'it has no address'}`);
    });
  }

  /** Whether the request with this signal is still waiting for its addresses. */
  isLookingUp(signal: AbortSignal): boolean {
    return this.lookups.share.isWaiting(signal);
  }
}

/** Parses a CIDR range or a single address. Throws an Error if it is invalid. */
export function parseNetwork(text: string): Network {
  const [, address = '', length] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const family = isIP(address);
  const bits = family === 4 ? 32 : 128;
  const prefix = Number(length ?? bits);
  if (family !== 0 && prefix <= bits) return { address, prefix };
  throw new Error(`${JSON.stringify(text)} is not a valid address or network, such as 10.0.0.0/8 or fd00::/8`);
}

function isPublic(address: string): boolean {
  return isIP(address) === 4 ? !isIn(SPECIAL, address) : isIn(GLOBAL, address) && !isIn(SPECIAL, address);
}

function listOf(networks: readonly Network[]): BlockList {
  const list = new BlockList();
  for (const { address, prefix } of networks) list.addSubnet(address, prefix, familyOf(address));
  return list;
}

function isIn(list: BlockList, address: string): boolean {
  return list.check(address, familyOf(address));
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 6 ? 'ipv6' : 'ipv4';
}

const SPECIAL = listOf([...IPV4, ...IPV6].flatMap((line) => line.split(' ')).map(parseNetwork));
const GLOBAL = listOf([parseNetwork(GLOBAL_IPV6)]);
