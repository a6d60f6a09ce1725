import { LIMITS } from '../../base/index.js';
import { RpcClient, type RpcService } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import type { ClientContext } from './attempts.js';

/** New members are heard of so often: with a new connection, or over one that lasts. */
const LEARN_PERIOD_MS = 10_000;

type LearningContext = Pick<ClientContext, 'hosts' | 'cluster' | 'closing'>;

/** Asks the nodes that a client meets for the other members, for when these go away. */
export class LearnedMembers {
  private readonly context: LearningContext;
  private learnAgainMs = 0;

  constructor(context: LearningContext) {
    this.context = context;
  }

  async connected(address: string): Promise<void> {
    if (performance.now() < this.learnAgainMs) return;
    this.learnAgainMs = performance.now() + LEARN_PERIOD_MS;
    const client = new RpcClient(proto.ClusterServiceDefinition, address, { cluster: this.context.cluster });
    // The next connection asks again.
    if (!(await tryToLearn(this.context, client))) this.learnAgainMs = 0;
    client.close();
  }

  learn(nodes: readonly Pick<proto.NodeStatus, 'address'>[]): void {
    for (const { address } of nodes) this.context.hosts.learn(address);
  }
}

/** A tail or a group's member may stay with one node while all others are exchanged: it asks until its call ends. */
export function keepLearning(
  context: LearningContext,
  connection: Connection,
  call: { readonly ended: Promise<unknown> },
): void {
  const asking = setInterval(() => void tryToLearn(context, connection), LEARN_PERIOD_MS).unref();
  void call.ended.then(() => clearInterval(asking));
}

type Connection = Pick<RpcClient<RpcService>, 'unaryOf'>;

/** False where the node has not said it: the addresses that are known must do. */
async function tryToLearn({ hosts, closing }: LearningContext, connection: Connection): Promise<boolean> {
  const call = { timeoutMs: LIMITS.clientOverdueMs, signal: closing };
  const listed = await connection
    .unaryOf(proto.ClusterServiceDefinition, 'listMembers', {}, call)
    .catch(() => undefined);
  for (const { address } of listed?.members ?? []) hosts.learn(address);
  return listed !== undefined;
}
