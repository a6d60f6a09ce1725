import { FlotillaError, OLDEST_SUPPORTED, toFlotillaError, UNKNOWN_VERSION } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { type CallOptions, probeError, type RpcClient, type RpcService } from '../../grpc-transport/index.ts';
import { ActiveVersion, BASELINE } from '../../operations/index.ts';

type Connection = Pick<RpcClient<RpcService>, 'address' | 'unaryOf'>;

/**
 * Keeps requests from nodes that are too old, because those ignore unknown fields, such as an idempotency key or the
 * limit of an erasure. The member list has a node's versions, needs no permission and counts toward no rate limit.
 *
 * Once the baseline version is active, every member supports it, and the checks end. Until then, each connection is
 * checked, because a load balancer has one address for all nodes. A node that passes refuses by itself what its cluster
 * cannot do yet, and still serves the calls that complete an upgrade.
 */
export class VersionCheck extends ActiveVersion {
  private readonly passed = new WeakSet<Connection>();

  constructor() {
    super(UNKNOWN_VERSION);
  }

  /** Whether a new connection must be checked. */
  get isNeeded(): boolean {
    return !this.has(BASELINE);
  }

  hasPassed(connection: Connection): boolean {
    return !this.isNeeded || this.passed.has(connection);
  }

  /** Throws UPGRADE_NEEDED if the node that sent this response is too old, or may relay requests to one that is. */
  verify(address: string, { highestVersion, activeVersion }: proto.ListMembersResponse): void {
    if (highestVersion < BASELINE.version) throw nodeTooOld(address);
    // The oldest supported release has an earlier baseline, so it still serves beside the release before it.
    if (highestVersion === BASELINE.version && activeVersion === BASELINE.version - 1)
      throw nodeTooOld(`a member of the cluster at ${address}`);
    this.raiseTo(activeVersion);
  }

  /** Asks a node for its versions. If it does not respond, rejects with UNREACHABLE, since no request was sent. */
  async probe(connection: Connection, call: CallOptions): Promise<void> {
    const { address } = connection;
    try {
      this.verify(address, await connection.unaryOf(proto.ClusterServiceDefinition, 'listMembers', {}, call));
      this.passed.add(connection);
    } catch (error) {
      const cause = toFlotillaError(error);
      if (cause.uncertain) throw probeError(address, cause);
      // The node refuses the request in the same way, unless that is a login, which has no credential to check with.
      if (cause.code !== 'UNAUTHENTICATED') throw cause;
    }
  }
}

export function nodeTooOld(node: string): FlotillaError {
  return new FlotillaError(
    'UPGRADE_NEEDED',
    `${node} runs a release before ${OLDEST_SUPPORTED.release}, which this client does not support; ` +
      "upgrade every node first, or use the client of the node's release",
  );
}
