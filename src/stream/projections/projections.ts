import { FlotillaError, LIMITS, type LogIndex } from '../../base/index.ts';
import {
  type Projection,
  type ProjectionChange,
  projectionCommand,
  projectionNamed,
} from '../../state-machines/stream/index.ts';
import type { StreamOptions } from '../context/stream-options.ts';

interface Renewal {
  readonly holder: string;
  readonly atMs: number;
  /** The account that renewed the lease in this term, if any. */
  readonly owner: string | undefined;
  /** When this leader first saw that a reset had ended the holder's epoch. */
  readonly supersededMs: number | undefined;
}

/** The lease of a deleted projection, whose instance may still be processing a batch. */
interface Remnant extends Pick<Projection, 'instance' | 'leaseMs'> {
  readonly owner: string | undefined;
  readonly deletedMs: number;
  renewedMs: number;
}

/**
 * The projections of a stream on its leader. Leases are timed in memory, so a renewal writes nothing. They only decide
 * when a standby may take over: safety comes from the epoch in the replicated state.
 */
export class Projections {
  private readonly options: Pick<StreamOptions, 'group' | 'clock'>;
  private readonly renewals = new Map<string, Renewal>();
  private readonly remnants = new Map<string, Remnant>();
  /** Called after each change that this leader commits. */
  readonly watchers = new Set<() => void>();

  constructor(options: Projections['options']) {
    this.options = options;
  }

  get(name: string): Projection | undefined {
    return projectionNamed(this.options.group.state.machine.projections, name);
  }

  /** Resolves only if no record up to the committed `index` has ended an epoch. Works on any replica. */
  async requireEpoch(epoch: number, index: LogIndex): Promise<void> {
    const { state } = this.options.group;
    if (state.appliedIndex < index) await state.reached(index);
    this.requireAppliedEpoch(epoch, index);
  }

  /** Like {@link requireEpoch}, for an `index` that this replica has applied. */
  requireAppliedEpoch(epoch: number, index: LogIndex): void {
    const { state } = this.options.group;
    // An epoch is a log index, so it identifies its projection.
    if (index < epoch || state.machine.projections.some((each) => each.epoch === epoch)) return;
    throw new FlotillaError('CONDITION_FAILED', `fence.epoch: ${epoch} has ended; acquire the projection again`);
  }

  /**
   * Whether an instance holds an unexpired lease. A new leader does not know the last renewal, so it times the lease
   * from the first call of this method.
   */
  isLeased(projection: Projection, leaseMs: number): boolean {
    if (projection.instance === '') return false;
    const nowMs = this.options.clock.nowMs();
    const renewal = this.renewalOf(projection);
    if (renewal === undefined) {
      this.renew(projection);
      return true;
    }
    const supersededMs = this.supersededMsOf(projection);
    if (supersededMs !== renewal.supersededMs) this.renewals.set(projection.name, { ...renewal, supersededMs });
    return nowMs - renewal.atMs < leaseMs && nowMs - (supersededMs ?? nowMs) < LIMITS.projectionSupersededMs;
  }

  /** The account that holds the lease. If it is not stored, only the leader that handled a renewal knows it. */
  ownerOf(projection: Projection): string | undefined {
    return projection.owner ?? this.renewalOf(projection)?.owner;
  }

  renew(projection: Projection, owner?: string): void {
    const { renewals } = this;
    // Drop the renewals of deleted projections at each insertion, which also covers projections that were deleted under
    // another leader.
    if (!renewals.has(projection.name))
      for (const name of renewals.keys()) if (this.get(name)?.name !== name) renewals.delete(name);
    const atMs = this.options.clock.nowMs();
    const supersededMs = this.supersededMsOf(projection);
    renewals.set(projection.name, { holder: this.holderOf(projection), atMs, owner, supersededMs });
  }

  /**
   * Keeps the lease of a projection that is being deleted, so that its running batch cannot overlap with a batch of a
   * new projection with the same name.
   */
  keepRemnant(projection: Projection): void {
    const { name, instance, leaseMs } = projection;
    const nowMs = this.options.clock.nowMs();
    for (const key of this.remnants.keys()) if (!this.hasRemnant(key)) this.remnants.delete(key);
    const renewedMs = this.renewalOf(projection)?.atMs ?? nowMs;
    const owner = this.ownerOf(projection);
    this.remnants.set(name.toLowerCase(), { instance, leaseMs, owner, deletedMs: nowMs, renewedMs });
  }

  hasRemnant(name: string): boolean {
    const remnant = this.remnants.get(name.toLowerCase());
    if (remnant === undefined) return false;
    const endMs = Math.min(remnant.renewedMs + remnant.leaseMs, remnant.deletedMs + LIMITS.projectionSupersededMs);
    return this.options.clock.nowMs() < endMs;
  }

  /** Renews or releases the lease of a deleted projection, if the given instance and account hold it. */
  updateRemnant(name: string, instance: string, account: string, release: boolean): void {
    const remnant = this.remnants.get(name.toLowerCase());
    if (remnant?.instance !== instance || (remnant.owner ?? account) !== account) return;
    if (release) this.remnants.delete(name.toLowerCase());
    else remnant.renewedMs = this.options.clock.nowMs();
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

  private supersededMsOf(projection: Projection): number | undefined {
    if (projection.epoch !== projection.generation) return undefined;
    return this.renewalOf(projection)?.supersededMs ?? this.options.clock.nowMs();
  }

  private holderOf({ instance }: Projection): string {
    return `${this.options.group.term} ${instance}`;
  }
}
