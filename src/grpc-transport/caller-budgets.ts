import { ByteBudget, type Caller, LIMITS, UNAUTHENTICATED_CALLER } from '../base/index.ts';
import { UnsentResponses } from './flow-control.ts';

/** The memory budgets of a set of calls, for received requests and unsent responses. */
export interface Budgets {
  readonly inbound: ByteBudget;
  readonly unsent: UnsentResponses;
}

/** The budgets shared by all calls of a principal, or of an address for anonymous callers. */
interface Share extends Budgets {
  /** The number of connections that use this share. */
  connections: number;
  calls: number;
}

/** A node's memory budgets for callers. No single principal or anonymous address can exhaust them. */
export class CallerBudgets {
  /** The budgets shared by all callers. */
  readonly node: Budgets = {
    inbound: new ByteBudget(LIMITS.inboundBytes),
    unsent: new UnsentResponses(LIMITS.unsentBytes),
  };
  private readonly shares = new Map<string, Share>();

  /** `address` is the connection's remote address. */
  connected(address: string): ConnectionBudgets {
    return new ConnectionBudgets(address, this);
  }

  join(name: string): Share {
    const share = this.shares.getOrInsertComputed(name, () => ({
      inbound: new ByteBudget(LIMITS.inboundBytesPerCaller, this.node.inbound),
      unsent: new UnsentResponses(LIMITS.unsentBytesPerCaller, this.node.unsent),
      connections: 0,
      calls: 0,
    }));
    share.connections++;
    return share;
  }

  leave(name: string, share: Share): void {
    share.connections--;
    if (share.connections === 0) this.shares.delete(name);
  }
}

/** One connection's budgets, split by principal, because a proxy may carry many principals on one connection. */
export class ConnectionBudgets {
  private readonly address: string;
  private readonly node: CallerBudgets;
  private readonly parts = new Map<string, { readonly share: Share; readonly budgets: Budgets }>();

  constructor(address: string, node: CallerBudgets) {
    this.address = address;
    this.node = node;
  }

  /**
   * Counts a call until `ended` is called, and returns its budgets. Returns undefined if the caller has reached its
   * limit of calls in flight.
   */
  begin(caller: Caller): (Budgets & { readonly ended: () => void }) | undefined {
    const { account, principal } = caller;
    const hasNone = caller === UNAUTHENTICATED_CALLER;
    const { share, budgets } = this.partOf(hasNone || account !== undefined ? principal : this.address);
    const most = hasNone ? LIMITS.unauthenticatedCalls : account && LIMITS.callsPerPrincipal;
    if (most !== undefined && share.calls >= most) return undefined;
    const ofAddress = hasNone ? this.partOf(`${principal} at ${this.address}`).share : undefined;
    if (ofAddress !== undefined && ofAddress.calls >= LIMITS.unauthenticatedCallsPerAddress) return undefined;
    const count = (calls: number): void => {
      share.calls += calls;
      if (ofAddress !== undefined) ofAddress.calls += calls;
    };
    count(1);
    return { ended: () => count(-1), inbound: budgets.inbound, unsent: budgets.unsent };
  }

  close(): void {
    for (const [name, { share }] of this.parts) this.node.leave(name, share);
    this.parts.clear();
  }

  private partOf(name: string): { readonly share: Share; readonly budgets: Budgets } {
    return this.parts.getOrInsertComputed(name, () => {
      const share = this.node.join(name);
      const budgets = {
        inbound: new ByteBudget(LIMITS.inboundBytesPerConnection, share.inbound),
        unsent: new UnsentResponses(LIMITS.unsentBytesPerConnection, share.unsent),
      };
      return { share, budgets };
    });
  }
}
