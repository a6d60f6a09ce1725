import { type Caller, type DescriptorBudget, descriptorBudget, FlotillaError } from '../base/index.ts';
import {
  budgetExhausted,
  ConnectionShare,
  type OnBudgetExhausted,
  type PortConnection,
  PortConnections,
} from './port-connections.ts';

export interface ConnectionBudgetOptions {
  /** Default: the budget of a process with no limit of open files. */
  readonly budget?: DescriptorBudget | undefined;
  readonly onBudgetExhausted?: OnBudgetExhausted | undefined;
}

export type CallKind = 'client' | 'peer' | 'probe';

/** Divides the connections of the gRPC port between clients, peers and health checks. */
export class GrpcConnections {
  readonly port: PortConnections;
  readonly shares: Readonly<Record<CallKind, ConnectionShare>>;
  private readonly byPrincipal = new Map<string, ConnectionShare>();
  private readonly onExhausted: OnBudgetExhausted | undefined;

  constructor({ budget = descriptorBudget(Number.POSITIVE_INFINITY), onBudgetExhausted }: ConnectionBudgetOptions) {
    const { grpcConnections, peerConnections, probes, spareConnections } = budget;
    this.port = new PortConnections(grpcConnections + peerConnections + probes + spareConnections);
    this.shares = {
      client: new ConnectionShare(grpcConnections),
      peer: new ConnectionShare(peerConnections),
      probe: new ConnectionShare(probes),
    };
    this.onExhausted = onBudgetExhausted;
  }

  /**
   * Counts a call until the returned function is called. A client call that exceeds the clients' share of connections
   * gets TOO_MANY_REQUESTS. Peers and health checks are never rejected. If they exceed their shares, their connections
   * only lose the protection from eviction.
   */
  admit(connection: PortConnection, kind: CallKind | 'forwarded', caller: Caller): () => void {
    // Each forwarded read or producer has a separate connection, and the number of these connections depends on the
    // clients.
    if (kind === 'forwarded')
      return this.admit(connection, this.shares.peer.has(connection) ? 'peer' : 'client', caller);
    const share = this.shares[kind];
    if (kind !== 'client') return share.claim(connection) ?? (() => undefined);
    const release = share.claim(connection);
    if (release === undefined) {
      this.onExhausted?.('grpc_connections');
      throw budgetExhausted('grpc_connections', share);
    }
    const limit = share.limitFor(caller);
    if (limit === share.limit) return release;
    const { principal } = caller;
    const own = this.byPrincipal.get(principal) ?? new ConnectionShare(limit);
    const releaseOwn = own.claim(connection);
    if (releaseOwn === undefined) {
      release();
      const message = `${principal} has reached its grpc_connections limit of ${limit} on this node; use another node`;
      throw new FlotillaError('TOO_MANY_REQUESTS', message, { reason: 'CONNECTION_LIMIT' });
    }
    this.byPrincipal.set(principal, own);
    return () => {
      release();
      releaseOwn();
      if (own.used === 0) this.byPrincipal.delete(principal);
    };
  }
}
