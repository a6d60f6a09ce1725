import { FlotillaError } from '../base/index.js';
import { type ChannelSecurity, NO_SECURITY } from './channel-security.js';
import type { TokenSource } from './token-source.js';

/**
 * Names a cluster: in the headers of an answer, that of the node that gives it; in those of a request, the only one
 * whose nodes may take it.
 */
export const CLUSTER_HEADER = 'flotilla-cluster-id';

/** The cluster that a client has met first, on whichever connection. It takes no answer of another one. */
export class ClusterPin {
  /** How all these connections get in. */
  readonly security: ChannelSecurity;
  /** Supplies the bearer token of each call, unless `security` has a fixed one. */
  readonly tokens: TokenSource | undefined;
  private clusterId: string | undefined;

  constructor(security: ChannelSecurity = NO_SECURITY, tokens?: TokenSource) {
    this.tokens = tokens;
    this.security = security;
  }

  /** Whether a node has ever answered. */
  get isMet(): boolean {
    return this.clusterId !== undefined;
  }

  /** What goes out with every request. */
  get headers(): Readonly<Record<string, string>> {
    return this.clusterId === undefined ? {} : { [CLUSTER_HEADER]: this.clusterId };
  }

  /** Takes in what an answer names. The error where it is another cluster than before. */
  refusal(address: string, clusterId: string | undefined): FlotillaError | undefined {
    this.clusterId ??= clusterId;
    if (clusterId === undefined || clusterId === this.clusterId) return undefined;
    return foreignCluster(`${address} belongs to`, clusterId, this.clusterId);
  }
}

/** `who` says whose cluster is the wrong one: "this node belongs to". */
export function foreignCluster(who: string, clusterId: string, wanted: string | undefined): FlotillaError {
  return new FlotillaError(
    'FOREIGN_NODE',
    `${who} cluster ${clusterId}, but this client belongs to ${wanted}; ` +
      'list hosts of one cluster only, and create a new client after a restore or recovery',
  );
}
