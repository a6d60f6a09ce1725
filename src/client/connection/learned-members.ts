import type { proto } from '../../wire/index.js';
import { MEMBER_REFRESH_MS, tryRefreshMembers } from './member-discovery.js';
import type { ClientContext } from './retry-state.js';

/** Fetches the member list from the nodes that the client connects to, so that it can fail over to other members. */
export class MemberDiscovery {
  private readonly context: ClientContext;
  private learnAgainMs = 0;

  constructor(context: ClientContext) {
    this.context = context;
  }

  async connected(address: string): Promise<void> {
    if (performance.now() < this.learnAgainMs) return;
    this.learnAgainMs = performance.now() + MEMBER_REFRESH_MS;
    const connection = this.context.pool.connection(address, 'calls');
    if (await tryRefreshMembers(this.context, connection)) return;
    this.context.pool.dropIfBroken(connection);
    // Let the next call retry the discovery.
    this.learnAgainMs = 0;
  }

  learn(nodes: readonly Pick<proto.NodeStatus, 'address'>[]): void {
    for (const { address } of nodes) this.context.hosts.learn(address);
  }
}
