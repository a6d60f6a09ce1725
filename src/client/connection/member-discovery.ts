import { LIMITS } from '../../base/index.js';
import type { RpcClient, RpcService } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import type { Hosts } from './hosts.js';

/** New members are heard of so often: with a new connection, or over one that lasts. */
export const LEARN_PERIOD_MS = 10_000;

interface LearningContext {
  readonly hosts: Hosts;
  readonly closing: AbortSignal;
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
export async function tryToLearn({ hosts, closing }: LearningContext, connection: Connection): Promise<boolean> {
  const call = { timeoutMs: LIMITS.clientOverdueMs, signal: closing };
  const listed = await connection
    .unaryOf(proto.ClusterServiceDefinition, 'listMembers', {}, call)
    .catch(() => undefined);
  for (const { address } of listed?.members ?? []) hosts.learn(address);
  return listed !== undefined;
}
