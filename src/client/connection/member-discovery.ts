import { LIMITS } from '../../base/index.js';
import type { RpcClient, RpcService } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import type { Hosts } from './hosts.js';

/** How often the member list is refreshed, on new and long-lived connections alike. */
export const MEMBER_REFRESH_MS = 10_000;

interface DiscoveryContext {
  readonly hosts: Hosts;
  readonly closing: AbortSignal;
}

/**
 * Refreshes the member list periodically until the call ends. A tail or a consumer may stay connected to one node while
 * all the others are replaced.
 */
export function refreshMembersDuring(
  context: DiscoveryContext,
  connection: Connection,
  call: { readonly ended: Promise<unknown> },
): void {
  const asking = setInterval(() => void tryRefreshMembers(context, connection), MEMBER_REFRESH_MS).unref();
  void call.ended.then(() => clearInterval(asking));
}

type Connection = Pick<RpcClient<RpcService>, 'unaryOf'>;

/** Fetches the member list and adds its addresses to `hosts`. Returns false if the request fails. */
export async function tryRefreshMembers(
  { hosts, closing }: DiscoveryContext,
  connection: Connection,
): Promise<boolean> {
  const call = { timeoutMs: LIMITS.clientOverdueMs, signal: closing };
  const listed = await connection
    .unaryOf(proto.ClusterServiceDefinition, 'listMembers', {}, call)
    .catch(() => undefined);
  for (const { address } of listed?.members ?? []) hosts.learn(address);
  return listed !== undefined;
}
