import type { Endpoint } from '../operations/index.ts';
import { isLoopback } from './config/addresses.ts';
import type { NodeParts } from './node-parts.ts';

/**
 * How clients reach this cluster, for the connection string of a new API key. `forwardedHost` is the host that the
 * request named at a proxy. That proxy is the only way to a node that advertises no address to other machines.
 */
export function clientEndpointOf(
  { config, security }: Pick<NodeParts, 'config' | 'security'>,
  members: readonly { readonly address: string }[],
  forwardedHost = '',
): Endpoint {
  const origin = `https://${forwardedHost}`;
  if (config.proxyNetworks !== undefined && isLoopback(config.advertise.host) && URL.canParse(origin)) {
    const { hostname, port } = new URL(origin);
    return { isSecure: true, hosts: [`${hostname}:${port || 443}`], fingerprints: [], discover: false };
  }
  const hosts = members.map(({ address }) => address);
  return { isSecure: security !== undefined, hosts, fingerprints: security?.fingerprints ?? [], discover: true };
}
