import { type ActorId, FlotillaError, LIMITS, unrestricted } from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { StoredMebibytes } from '../../state-machines/cluster/index.ts';
import { DEFAULT_GROUP } from '../../stream/index.ts';
import type { Call, Dispatcher, NodeRequest } from '../context/dispatcher.ts';
import type { ClusterView } from './cluster.ts';

/** Collects the members' disk usage for stream placement. Queries them only when a stream is created. */
export class DiskUsage {
  private readonly view: () => ClusterView;
  private readonly mebibytesAt: Call<NodeRequest, number>;
  private known: { readonly untilMs: number; readonly stored: Promise<StoredMebibytes> } | undefined;

  constructor(view: () => ClusterView, dispatcher: Dispatcher) {
    this.view = view;
    this.mebibytesAt = dispatcher.register(OPERATIONS.getDiskUsage, () => mebibytesIn(view()));
  }

  /** Omits members that do not respond promptly. The result is cached briefly for consecutive stream creations. */
  ofMembers(): Promise<StoredMebibytes> {
    const nowMs = performance.now();
    if (this.known === undefined || this.known.untilMs <= nowMs)
      this.known = { untilMs: nowMs + LIMITS.diskUsageKnownMs, stored: this.askAll() };
    return this.known.stored;
  }

  private async askAll(): Promise<StoredMebibytes> {
    const { self, members } = this.view();
    // Creating a stream does not require the monitor permission.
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

/** Rounds down, so that a few records do not affect placement. Excludes `default`, which every member stores. */
function mebibytesIn({ streams }: ClusterView): number {
  const placed = streams.filter(({ group }) => group.id !== DEFAULT_GROUP);
  return Math.floor(placed.reduce((sum, { group }) => sum + group.storedBytes, 0) / 2 ** 20);
}
