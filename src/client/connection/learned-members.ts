import { LIMITS } from '../../base/index.js';
import { RpcClient } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import type { ClientContext } from './attempts.js';

/** New members are heard of with a connection that is made this long after the last. */
const LEARN_PERIOD_MS = 10_000;

/** Asks the nodes that a client meets for the other members, for when these go away. */
export class LearnedMembers {
  private readonly context: Pick<ClientContext, 'hosts' | 'cluster' | 'closing'>;
  private learnAgainMs = 0;

  constructor(context: Pick<ClientContext, 'hosts' | 'cluster' | 'closing'>) {
    this.context = context;
  }

  async connected(address: string): Promise<void> {
    if (performance.now() < this.learnAgainMs) return;
    this.learnAgainMs = performance.now() + LEARN_PERIOD_MS;
    const { cluster, closing } = this.context;
    const client = new RpcClient(proto.ClusterServiceDefinition, address, { cluster });
    try {
      const call = { timeoutMs: LIMITS.clientOverdueMs, signal: closing };
      this.learn((await client.unary('listMembers', {}, call)).members);
    } catch {
      // The addresses that are known must do; the next connection asks again.
      this.learnAgainMs = 0;
    } finally {
      client.close();
    }
  }

  learn(nodes: readonly Pick<proto.NodeStatus, 'address'>[]): void {
    for (const { address } of nodes) this.context.hosts.learn(address);
  }
}
