import { type Caller, FlotillaError, isInProcess, LIMITS } from '../../base/index.ts';
import type { Projection } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import { type AccountRef, accountRefOf, CLUSTER_ACCOUNT, isValidAccount } from '../auth/account-ref.ts';
import { requireCluster, type VersionView } from '../context/members.ts';

export interface LeaseOptions {
  readonly view: VersionView;
  /** Whether the cluster authenticates its callers. Otherwise leases need no owner. */
  readonly isSecured: boolean;
  /** A unique id for the current run of an embedded store, from `open` to `close`. */
  readonly storeRun?: string | undefined;
}

/**
 * The leases of a stream's projections during one call on its leader. A lease belongs to the account that acquired it,
 * and counts as expired once that account is invalid. Every call checks the account, so a revocation needs no log
 * record.
 *
 * A lease that was stored without an owner, as before a cluster is secured, goes to the first account that renews it,
 * and expires early if none does.
 */
export class ProjectionLeases {
  private readonly stream: Stream;
  private readonly options: LeaseOptions;
  private readonly account: AccountRef;
  /** Set if the caller is a client in the process of this embedded store. */
  private readonly host: Projection['host'];
  private revoked: readonly AccountRef[] = [];

  constructor(stream: Stream, caller: Caller, options: LeaseOptions) {
    this.stream = stream;
    this.options = options;
    this.account = accountRefOf(caller);
    const run = isInProcess(caller) ? options.storeRun : undefined;
    this.host = run === undefined ? undefined : { actor: stream.group.self, run };
  }

  /** Checks which lease owners of these projections were revoked. Must be called before the other methods. */
  async checkOwners(projections: readonly Projection[]): Promise<void> {
    const cluster = requireCluster(this.options.view());
    const isInvalid = (account: AccountRef): boolean => !isValidAccount(account, cluster.state);
    const suspects = [this.account, ...projections.flatMap((each) => this.ownerOf(each) ?? [])].filter(isInvalid);
    if (suspects.length === 0) return;
    // Catch up with the leader, because this node may not have applied the creation of the account yet.
    await cluster.group.confirmReadIndex();
    this.revoked = suspects.filter(isInvalid);
    if (this.revoked.includes(this.account))
      throw new FlotillaError('UNAUTHENTICATED', 'authorization: the API key or password is no longer valid', {
        reason: 'INVALID_TOKEN',
      });
  }

  /** Whether an instance holds the lease, which prevents other instances from acquiring it. */
  isLeased(projection: Projection): boolean {
    const { host } = projection;
    // The instance ran in this embedded store's process, and ended when the store was last closed.
    if (host !== undefined && host.actor === this.stream.group.self && host.run !== this.options.storeRun) return false;
    const owner = this.ownerOf(projection);
    if (owner !== undefined && this.revoked.includes(owner)) return false;
    const limitMs = owner === undefined ? LIMITS.projectionUnownedLeaseMs : projection.leaseMs;
    return this.stream.projections.isLeased(projection, Math.min(projection.leaseMs, limitMs));
  }

  /** Whether the lease, expired or not, is assigned to this instance of the caller. */
  isOwn(projection: Projection, instance: string): boolean {
    return projection.instance === instance && (this.ownerOf(projection) ?? this.account) === this.account;
  }

  /** Renews the caller's own lease. */
  renew(projection: Projection): void {
    this.stream.projections.renew(projection, this.account);
  }

  /** Renews or releases the caller's lease on a deleted projection, if it has one. */
  updateRemnant(name: string, instance: string, release: boolean): void {
    this.stream.projections.updateRemnant(name, instance, this.account, release);
  }

  /** Stores the caller as the owner of a lease that has none. */
  async claim({ name, epoch, owner }: Projection): Promise<void> {
    if (owner === undefined && this.options.isSecured)
      await this.stream.projections.change({ action: 'claim', name, epoch, owner: this.account });
  }

  /** Starts an epoch for an instance of the caller, unless the projection has changed in the meantime. */
  async assign({ name, epoch }: Projection, instance: string, leaseMs: number): Promise<void> {
    const { projections } = this.stream;
    const owner = this.options.isSecured && { owner: this.account };
    const host = this.host !== undefined && { host: this.host };
    const index = await projections.change({ action: 'assign', name, epoch, instance, leaseMs, ...owner, ...host });
    const assigned = projections.get(name);
    if (assigned?.epoch === index) this.renew(assigned);
  }

  private ownerOf(projection: Projection): AccountRef | undefined {
    return this.options.isSecured ? this.stream.projections.ownerOf(projection) : CLUSTER_ACCOUNT;
  }
}
