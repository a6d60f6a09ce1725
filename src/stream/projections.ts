import type { LogIndex } from '../base/index.js';
import { type Projection, type ProjectionChange, projectionCommand, projectionNamed } from '../machine/stream/index.js';
import type { StreamOptions } from './stream-group.js';

interface Renewal {
  readonly holder: string;
  readonly atMs: number;
  /** The account that renewed the lease in this term, if any. */
  readonly owner: string | undefined;
}

/**
 * The projections of a stream on its leader. Leases are timed in memory, so a renewal writes nothing. They only decide
 * when a standby may take over: safety comes from the epoch in the replicated state.
 */
export class Projections {
  private readonly options: Pick<StreamOptions, 'group' | 'clock'>;
  private readonly renewals = new Map<string, Renewal>();
  /** Called after each change that this leader commits. */
  readonly watchers = new Set<() => void>();

  constructor(options: Projections['options']) {
    this.options = options;
  }

  get(name: string): Projection | undefined {
    return projectionNamed(this.options.group.state.machine.projections, name);
  }

  /** A new leader does not know the last renewal, so it times the lease from the first call of this method. */
  isLeased(projection: Projection, leaseMs: number): boolean {
    if (projection.instance === '') return false;
    const renewal = this.renewalOf(projection);
    if (renewal !== undefined) return this.options.clock.nowMs() - renewal.atMs < leaseMs;
    this.renew(projection);
    return true;
  }

  /** The account that holds the lease. If it is not stored, only the leader that handled a renewal knows it. */
  ownerOf(projection: Projection): string | undefined {
    return projection.owner ?? this.renewalOf(projection)?.owner;
  }

  renew(projection: Projection, owner?: string): void {
    const { renewals } = this;
    // Pruning at each insertion also covers projections that were deleted under another leader.
    if (!renewals.has(projection.name))
      for (const name of renewals.keys()) if (this.get(name)?.name !== name) renewals.delete(name);
    renewals.set(projection.name, { holder: this.holderOf(projection), atMs: this.options.clock.nowMs(), owner });
  }

  /** Resolves with the index of the record once it is applied, whether or not its compare-and-set succeeded. */
  async change(change: ProjectionChange): Promise<LogIndex> {
    const { group } = this.options;
    const { index } = await group.execute(projectionCommand(group.self, change));
    for (const watcher of this.watchers) watcher();
    return index;
  }

  private renewalOf(projection: Projection): Renewal | undefined {
    const renewal = this.renewals.get(projection.name);
    return renewal?.holder === this.holderOf(projection) ? renewal : undefined;
  }

  private holderOf({ instance }: Projection): string {
    return `${this.options.group.term} ${instance}`;
  }
}
