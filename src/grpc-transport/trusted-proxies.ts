import type { IncomingHttpHeaders } from 'node:http';
import { BlockList, isIP } from 'node:net';
import { FlotillaError } from '../base/index.ts';

const FORWARDED = ['x-forwarded-for', 'x-forwarded-host', 'x-forwarded-prefix', 'x-forwarded-proto'];

/** Limits the work that one header can cause. */
const HOPS_MAX = 16;

/** The proxies that end TLS in front of a node. Their headers describe a caller, but never authenticate it. */
export class TrustedProxies {
  private readonly networks = new BlockList();
  private onIgnored: ((address: string) => void) | undefined;

  /** `onIgnored` is called for the first other address that sends forwarded headers. */
  constructor(
    networks: readonly { readonly address: string; readonly prefix: number }[],
    onIgnored: (address: string) => void,
  ) {
    for (const { address, prefix } of networks) this.networks.addSubnet(address, prefix, familyOf(address));
    this.onIgnored = onIgnored;
  }

  /** Returns the client's IP address. Unless `sender` is a trusted proxy, it deletes the forwarded headers. */
  resolveClient(sender: string, headers: IncomingHttpHeaders): string {
    if (!this.includes(sender)) {
      for (const name of FORWARDED.filter((each) => each in headers)) {
        delete headers[name];
        this.onIgnored?.(sender);
        this.onIgnored = undefined;
      }
      return sender;
    }
    // Each proxy appends the address that it saw. Entries before the last untrusted one may be the client's invention.
    const hops = String(headers['x-forwarded-for'] ?? '').split(',');
    let client = sender;
    for (const hop of hops.slice(-HOPS_MAX).reverse()) {
      const address = withoutPort(hop.trim());
      if (isIP(address) === 0) break;
      client = address;
      if (!this.includes(client)) break;
    }
    return client;
  }

  /** Throws PERMISSION_DENIED if the proxy reports that the client did not use TLS. Many proxies also serve port 80. */
  requireTls(headers: IncomingHttpHeaders): void {
    if (!/^(?:http|ws) *(?:,|$)/i.test(String(headers['x-forwarded-proto']))) return;
    throw new FlotillaError(
      'PERMISSION_DENIED',
      'x-forwarded-proto: the request reached the proxy without TLS; use https://, and replace its credential',
    );
  }

  private includes(address: string): boolean {
    return this.networks.check(address, familyOf(address));
  }
}

function withoutPort(hop: string): string {
  return /^\[(.*)\](?::\d+)?$/.exec(hop)?.[1] ?? /^([\d.]+):\d+$/.exec(hop)?.[1] ?? hop;
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 6 ? 'ipv6' : 'ipv4';
}
