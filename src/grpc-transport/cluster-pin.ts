import { randomBytes } from 'node:crypto';
import { FlotillaError } from '../base/index.ts';
import { type ChannelSecurity, NO_SECURITY } from './channel-security.ts';
import type { TokenSource } from './token-source.ts';

/**
 * Carries a cluster id. In a response, it is the node's cluster. In a request, it is the only cluster that may accept
 * the request.
 */
export const CLUSTER_HEADER = 'flotilla-cluster-id';

/** Pins a client's connections to the first cluster that responds. Responses from other clusters are rejected. */
export class ClusterPin {
  /** The TLS settings and credentials of these connections. */
  readonly security: ChannelSecurity;
  /** Supplies the bearer token of each call, unless `security` has a fixed one. */
  readonly tokens: TokenSource | undefined;
  readonly clientId = randomBytes(9).toString('base64url');
  private clusterId: string | undefined;

  constructor(security: ChannelSecurity = NO_SECURITY, tokens?: TokenSource) {
    this.tokens = tokens;
    this.security = security;
  }

  /** Whether any node has reported its cluster id yet. */
  get isPinned(): boolean {
    return this.clusterId !== undefined;
  }

  /** Headers to send with every request. */
  get headers(): Readonly<Record<string, string>> {
    return this.clusterId === undefined ? {} : { [CLUSTER_HEADER]: this.clusterId };
  }

  /** Records the cluster id of a response. Returns FOREIGN_NODE if it differs from the pinned one. */
  checkCluster(address: string, clusterId: string | undefined): FlotillaError | undefined {
    this.clusterId ??= clusterId;
    if (clusterId === undefined || clusterId === this.clusterId) return undefined;
    return foreignCluster(`${address} belongs to`, clusterId, this.clusterId);
  }
}

/** `who` is the start of the message, such as "this node belongs to". */
export function foreignCluster(who: string, clusterId: string, wanted: string | undefined): FlotillaError {
  return new FlotillaError(
    'FOREIGN_NODE',
    `${who} cluster ${clusterId}, but this client belongs to ${wanted}; ` +
      'list hosts of one cluster only, and create a new client after a restore or recovery',
  );
}
