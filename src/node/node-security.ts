import { hostname, networkInterfaces } from 'node:os';
import { type ChannelSecurity, channelSecurity, type Identity, renewChannelSecurity } from '../rpc/index.js';
import { ServerCertificates } from '../rpc/server.js';
import { CertificateAuthority, TokenKeys } from '../security/index.js';
import { isWildcard } from './config/addresses.js';
import type { ServerConfig } from './config/index.js';

/** What a node makes of the cluster's key, anew at each start and every day. */
export interface NodeSecurity {
  /** What it shows to those who dial it. */
  readonly certificates: ServerCertificates;
  /** Secures the connections that the node dials. */
  readonly channel: ChannelSecurity;
  readonly tokens: TokenKeys;
  /**
   * Makes another certificate, and reads that of the operator again, for connections that begin from now on. Throws,
   * and changes nothing, where that can't be used.
   */
  readonly renewCertificates: () => void;
}

/**
 * Undefined where there is no key. Of several the first is in force for what this node shows; it takes what comes from
 * any: so a key is changed node by node.
 */
export function nodeSecurityOf({ clusterKeys, ownCertificate, ...config }: ServerConfig): NodeSecurity | undefined {
  const [first, ...others] = clusterKeys;
  if (first === undefined) return undefined;
  const authority = new CertificateAuthority(first.authorityKey);
  const replaced = others.map((key) => new CertificateAuthority(key.authorityKey));
  const authorities = [authority, ...replaced].map(({ certificate }) => certificate);
  const identify = (): Identity => authority.identify(`actor ${config.actor}`, hostsOf(config));
  const identity = identify();
  const certificates = new ServerCertificates(authorities, identity, ownCertificate?.read());
  const channel = channelSecurity({ authorities, identity });
  const renewCertificates = (): void => {
    const renewed = identify();
    certificates.replace(renewed, ownCertificate?.read());
    renewChannelSecurity(channel, { authorities, identity: renewed });
  };
  return { certificates, channel, tokens: new TokenKeys(first, ...others), renewCertificates };
}

/** Names and addresses by which clients may dial this node, as far as it knows. */
function hostsOf({ host, advertise }: Pick<ServerConfig, 'host' | 'advertise'>): string[] {
  const addresses = Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address));
  // Where a zone follows, the address is of this machine alone.
  const dialled = addresses.filter((address) => !address.includes('%'));
  return [advertise.host, host, 'localhost', hostname(), ...dialled].filter((each) => !isWildcard(each));
}
