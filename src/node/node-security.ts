import { hostname, networkInterfaces } from 'node:os';
import {
  type ChannelSecurity,
  channelSecurity,
  fingerprintsOf,
  type Identity,
  renewChannelSecurity,
} from '../grpc-transport/index.ts';
import { ServerCertificates } from '../grpc-transport/server.ts';
import { CertificateAuthority, TokenKeys } from '../security/index.ts';
import { isWildcard } from './config/addresses.ts';
import type { ServerConfig } from './config/index.ts';

/** The credentials that a node derives from the cluster key at startup. Its certificates are renewed daily. */
export interface NodeSecurity {
  /** The certificates presented on incoming connections. */
  readonly certificates: ServerCertificates;
  /** Secures outgoing connections. */
  readonly channel: ChannelSecurity;
  readonly tokens: TokenKeys;
  /** Of every trusted CA, so that a connection string from the time of a key rotation outlasts it. */
  readonly fingerprints: readonly string[];
  /**
   * Issues a new node certificate and reloads the operator's certificate, for new connections. If the operator's
   * certificate is unusable, it throws and changes nothing.
   */
  readonly renewCertificates: () => void;
}

/**
 * Returns undefined if there is no cluster key. A node signs with the first key but trusts all of them, so keys can be
 * rotated one node at a time.
 */
export function nodeSecurityOf({ clusterKeys, ownCertificate, ...config }: ServerConfig): NodeSecurity | undefined {
  const [first, ...others] = clusterKeys;
  if (first === undefined) return undefined;
  const authority = new CertificateAuthority(first.authorityKey);
  const replaced = others.map((key) => new CertificateAuthority(key.authorityKey));
  const authorities = [authority, ...replaced].map(({ certificate }) => certificate);
  const identify = (): Identity => authority.issueIdentity(`actor ${config.actor}`, hostsOf(config));
  const identity = identify();
  const certificates = new ServerCertificates(authorities, identity, ownCertificate?.readIgnoringDates());
  const channel = channelSecurity({ authorities, identity });
  const renewCertificates = (): void => {
    const renewed = identify();
    certificates.replace(renewed, ownCertificate?.read());
    renewChannelSecurity(channel, { authorities, identity: renewed });
  };
  const fingerprints = authorities.flatMap(fingerprintsOf);
  return { certificates, channel, fingerprints, tokens: new TokenKeys(first, ...others), renewCertificates };
}

/** The known host names and addresses at which clients can reach this node. */
function hostsOf({ host, advertise }: Pick<ServerConfig, 'host' | 'advertise'>): string[] {
  const addresses = Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address));
  // An IPv6 address with a zone id is meaningful only on this machine.
  const dialled = addresses.filter((address) => !address.includes('%'));
  return [advertise.host, host, 'localhost', hostname(), ...dialled].filter((each) => !isWildcard(each));
}
