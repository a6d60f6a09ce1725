import type { proto } from '../../wire/index.js';
import type { ClientContext } from './attempts.js';
import { LEARN_PERIOD_MS, tryToLearn } from './member-discovery.js';

/** Asks the nodes that a client meets for the other members, for when these go away. */
export class LearnedMembers {
  private readonly context: ClientContext;
  private learnAgainMs = 0;

  constructor(context: ClientContext) {
    this.context = context;
  }

  async connected(address: string): Promise<void> {
    if (performance.now() < this.learnAgainMs) return;
    this.learnAgainMs = performance.now() + LEARN_PERIOD_MS;
    const connection = this.context.pool.connection(address, 'calls');
    if (await tryToLearn(this.context, connection)) return;
    this.context.pool.dropIfBroken(connection);
    // The next call asks again.
    this.learnAgainMs = 0;
  }

  learn(nodes: readonly Pick<proto.NodeStatus, 'address'>[]): void {
    for (const { address } of nodes) this.context.hosts.learn(address);
  }
}
