import { type ActorId, FlotillaError, LIMITS, unrestricted } from '../../base/index.js';
import type { StoredMebibytes } from '../../machine/cluster/index.js';
import { DEFAULT_GROUP } from '../../stream/index.js';
import type { LeaderCall, LeaderCalls, NodeRequest } from '../routing/leader-calls.js';
import type { ClusterView } from './cluster.js';
import { requireCluster } from './members.js';

/** Learns what the members store, to place new streams. It asks only when a stream is made. */
export class DiskUsage {
  private readonly view: () => ClusterView;
  private readonly mebibytesAt: LeaderCall<NodeRequest, number>;
  private known: { readonly untilMs: number; readonly stored: Promise<StoredMebibytes> } | undefined;

  constructor(view: () => ClusterView, leader: LeaderCalls) {
    this.view = view;
    this.mebibytesAt = leader.defineAt(() => requireCluster(view()), {
      name: 'members.diskUsage',
      action: 'monitor',
      isRead: true,
      run: async () => mebibytesIn(view()),
    });
  }

  /** Leaves out the members that don't answer at once. Streams that are made in a row share the answers. */
  ofMembers(): Promise<StoredMebibytes> {
    const nowMs = performance.now();
    if (this.known === undefined || this.known.untilMs <= nowMs)
      this.known = { untilMs: nowMs + LIMITS.diskUsageKnownMs, stored: this.askAll() };
    return this.known.stored;
  }

  private async askAll(): Promise<StoredMebibytes> {
    const { self, members } = this.view();
    // A caller that may make a stream need not be allowed to monitor the cluster.
    const caller = unrestricted(`actor ${self.actor}`);
    const stored: Record<number, number> = {};
    const ask = async (actor: ActorId): Promise<void> => {
      const late = AbortSignal.timeout(LIMITS.diskUsageTimeoutMs);
      try {
        stored[actor] = await this.mebibytesAt(caller, { stream: '', actor }, late);
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
      }
    };
    await Promise.all(members.map(({ actor }) => ask(actor)));
    return stored;
  }
}

/** Rounds down, so that a few records decide nothing. `default` is on every member, and does not count. */
function mebibytesIn({ streams }: ClusterView): number {
  const placed = streams.filter(({ group }) => group.id !== DEFAULT_GROUP);
  return Math.floor(placed.reduce((sum, { group }) => sum + group.storedBytes, 0) / 2 ** 20);
}
