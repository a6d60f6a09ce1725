import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import type { RpcClient, RpcService } from '../../grpc-transport/index.ts';
import type { Hosts } from './hosts.ts';

/** How often the member list is refreshed, on new and long-lived connections alike. */
export const MEMBER_REFRESH_MS = 10_000;

type Connection = Pick<RpcClient<RpcService>, 'unaryOf'>;

interface DiscoveryContext {
  readonly hosts: Hosts;
  readonly closing: AbortSignal;
}

/** Declares the part of the connection pool that is needed here. Importing its type would create an import cycle. */
interface PooledContext extends DiscoveryContext {
  readonly pool: {
    connection(address: string, lane: 'calls'): Connection;
    existingSession(address: string): Connection | undefined;
    dropIfBroken(connection: Connection): void;
  };
}

/** Fetches the member list from the nodes that the client connects to, so that it can fail over to other members. */
export class MemberDiscovery {
  private readonly context: PooledContext;
  private learnAgainMs = 0;

  constructor(context: PooledContext) {
    this.context = context;
  }

  connected(address: string): void {
    if (performance.now() >= this.learnAgainMs) void this.learnFrom(address);
  }

  private async learnFrom(address: string): Promise<void> {
    const { pool } = this.context;
    this.learnAgainMs = performance.now() + MEMBER_REFRESH_MS;
    const session = pool.existingSession(address);
    const connection = session ?? pool.connection(address, 'calls');
    if (await tryRefreshMembers(this.context, connection)) return;
    if (session === undefined) pool.dropIfBroken(connection);
    // Let the next call retry the discovery.
    this.learnAgainMs = 0;
  }
}

/**
 * Refreshes the member list periodically until the call ends. A tail or a consumer may stay connected to one node while
 * all the others are replaced.
 *
 * Behind a proxy, the refresh is also a plain call's only evidence of a working node. `onSilent` is called if one gets
 * no response within the client's timeout, unless the call has reported progress through the returned function.
 */
export function refreshMembersDuring(
  context: DiscoveryContext & { readonly timeoutMs: number },
  connection: Connection & { readonly address: string },
  call: { readonly ended: Promise<unknown> },
  onSilent?: (failure: FlotillaError) => void,
): () => void {
  const ended = new AbortController();
  const timeoutMs = onSilent ? Math.max(context.timeoutMs, LIMITS.clientSilenceMs) : LIMITS.clientOverdueMs;
  let steps = 0;
  let isRefreshing = false;
  const refresh = async (): Promise<void> => {
    const stepsBefore = steps;
    isRefreshing = true;
    const failure = await refreshMembers({ hosts: context.hosts, closing: ended.signal }, connection, timeoutMs);
    isRefreshing = false;
    if (failure?.code === 'DEADLINE_EXCEEDED' && steps === stepsBefore)
      onSilent?.(new FlotillaError('OUTCOME_UNKNOWN', `${connection.address} is not responding`));
  };
  const timer = setInterval(() => void (isRefreshing || refresh()), MEMBER_REFRESH_MS).unref();
  void call.ended.then(() => {
    clearInterval(timer);
    if (isRefreshing) ended.abort();
  });
  return () => void steps++;
}

/** Fetches the member list and adds its addresses to `hosts`. Returns false if the request fails. */
export async function tryRefreshMembers(context: DiscoveryContext, connection: Connection): Promise<boolean> {
  return (await refreshMembers(context, connection, LIMITS.clientOverdueMs)) === undefined;
}

async function refreshMembers(
  { hosts, closing: signal }: DiscoveryContext,
  connection: Connection,
  timeoutMs: number,
): Promise<FlotillaError | undefined> {
  try {
    const listed = await connection.unaryOf(proto.ClusterServiceDefinition, 'listMembers', {}, { timeoutMs, signal });
    for (const { address } of listed.members) hosts.learn(address);
    return undefined;
  } catch (error) {
    return toFlotillaError(error);
  }
}
