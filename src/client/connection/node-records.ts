import { type FlotillaError, LIMITS } from '../../base/index.ts';
import type { Hosts } from './hosts.ts';

/**
 * `silent`: the node did not respond, or has no free connection. `unfit`: it could not serve a read that was spread to
 * it, which says nothing about other calls. `foreign`: it belongs to another cluster.
 */
export type NodeProblem = 'silent' | 'unfit' | 'foreign';

export interface NodeChoice {
  /** The node at which the call has failed. */
  readonly contacted: string;
  /** The leader, if the call wants it and a node has named it. */
  readonly leader: string | undefined;
  /** Silence before this time does not count against the leader, which may have been restarted since. */
  readonly sinceMs: number;
  /** Whether the contacted node can relay the call to a leader that the client cannot reach. */
  readonly canRelay?: boolean;
}

/**
 * The failover policy of all calls: what is known about each node, and which node to try next. Each kind of call
 * decides for itself how long it waits before it reports a node.
 */
export class NodeRecords {
  /** By address, when each problem was last reported, on the monotonic clock. */
  private readonly records = new Map<string, Partial<Record<NodeProblem, number>>>();

  /** Records what a failed attempt reveals about its node, if anything. */
  report(address: string, failure: FlotillaError): void {
    if (failure.code === 'FOREIGN_NODE') this.mark(address, 'foreign');
    else if (isNoResponse(failure) || failure.reason === 'CONNECTION_LIMIT') this.mark(address, 'silent');
  }

  mark(address: string, problem: NodeProblem): void {
    const { records } = this;
    if (records.size >= LIMITS.clientHosts && !records.has(address)) records.clear();
    records.set(address, { ...records.get(address), [problem]: performance.now() });
  }

  /** Returns the leader if the client can reach it, and otherwise a relay or the next node. */
  choose(hosts: Hosts, { contacted, leader, sinceMs, canRelay }: NodeChoice): { address: string; isRelayed: boolean } {
    if (leader !== undefined && this.isReachable(hosts, leader, sinceMs)) return { address: leader, isRelayed: false };
    if (leader !== undefined && canRelay === true) return { address: contacted, isRelayed: true };
    return { address: hosts.after(contacted), isRelayed: false };
  }

  /** Whether a direct connection to a node is worth trying. */
  isReachable(hosts: Hosts, address: string, sinceMs: number): boolean {
    return hosts.allows(address) && !this.isAvoided(address, 'silent', sinceMs);
  }

  /** Whether a read may be spread to a node. */
  isFit(address: string): boolean {
    return !this.isAvoided(address, 'unfit') && !this.isAvoided(address, 'silent');
  }

  /** Whether most addresses have turned out to belong to another cluster since `sinceMs`, as after a restore. */
  isReplaced({ all }: Hosts, sinceMs: number): boolean {
    return all.filter((address) => this.reportedMs(address, 'foreign') >= sinceMs).length > all.length / 2;
  }

  private isAvoided(address: string, problem: NodeProblem, sinceMs = Number.NEGATIVE_INFINITY): boolean {
    const reportedMs = this.reportedMs(address, problem);
    return reportedMs >= sinceMs && performance.now() < reportedMs + LIMITS.clientAvoidMs;
  }

  private reportedMs(address: string, problem: NodeProblem): number {
    return this.records.get(address)?.[problem] ?? Number.NEGATIVE_INFINITY;
  }
}

/** Whether the error means that no response arrived. Any error that a node returned earlier is more informative. */
export function isNoResponse({ code }: FlotillaError): boolean {
  return code === 'UNREACHABLE' || code === 'DEADLINE_EXCEEDED';
}
