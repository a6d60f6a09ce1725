import { isDeepStrictEqual } from 'node:util';
import {
  type Action,
  type Caller,
  FlotillaError,
  knownPermission,
  type Permission,
  unrestricted,
} from '../../base/index.ts';
import type { RecurringSchedule } from '../../state-machines/stream/index.ts';
import {
  type AccountRef,
  accountOf,
  accountRefOf,
  CLUSTER_ACCOUNT,
  findAccount,
  isSameAccount,
} from '../auth/account-ref.ts';
import { isPermitted, namespacesFor } from '../context/authorize.ts';
import type { StreamContext } from '../context/dispatcher.ts';
import { requireCluster } from '../context/members.ts';

/** `key:NAME` or `user:NAME`. Undefined for the cluster key. */
export function ownerName(owner: AccountRef): string | undefined {
  const account = accountOf(owner);
  return account && `${account.kind}:${account.name}`;
}

/** Decides which of a stream's recurring schedules a caller may see and change. */
export class RecurringAccess {
  readonly account: AccountRef;
  private readonly context: StreamContext;
  private readonly isDelegated: boolean;

  /** `isDelegated` comes with the request, because a forwarded caller lacks it. */
  constructor(context: StreamContext, isDelegated = false) {
    this.account = accountRefOf(context.caller);
    this.context = context;
    this.isDelegated = isDelegated;
  }

  readonly isAccessible = ({ event, owner }: RecurringSchedule): boolean => {
    const { scope } = this.context;
    return scope === undefined || (event ? scope.matches(event.namespace) : isSameAccount(owner, this.account));
  };

  readonly requireControl = async (schedule: RecurringSchedule): Promise<void> => {
    await this.requireLasting(schedule.event?.namespace);
    if (await this.isProtected(schedule))
      throw new FlotillaError(
        'PERMISSION_DENIED',
        `changing recurring schedule "${schedule.name}" needs the manage permission, because its owner has it: ` +
          `${ownerName(schedule.owner) ?? 'the cluster key'} created it or took it over; to hand it back, ` +
          'an operator deletes it, lets the application set it again, and then uses --keep-owner (keepOwner)',
      );
  };

  /** Authorizes a `set` whose event has this namespace, and returns the resulting owner. */
  async ownerAfterSet(
    namespace: string,
    before: RecurringSchedule | undefined,
    isUnchanged: boolean,
  ): Promise<AccountRef> {
    if (before !== undefined && isUnchanged) {
      const keepsOwner = isSameAccount(before.owner, this.account) || (await this.isProtected(before));
      if (keepsOwner && !(await this.isNarrowed())) return before.owner;
    }
    await this.requireLasting(namespace);
    if (before !== undefined && (before.event || !isSameAccount(before.owner, this.account)))
      await this.requireControl(before);
    return this.account;
  }

  /** Authorizes a change that keeps the owner, and whose event has this namespace. */
  async keptOwner(namespace: string, name: string, before: RecurringSchedule | undefined): Promise<AccountRef> {
    if (before === undefined)
      throw new FlotillaError(
        'NOT_FOUND',
        `recurring schedule "${name}" not found, so there is no owner to keep; create it without that option`,
      );
    const { owner, event } = before;
    const { permissions } = this.context.caller;
    const refusal = `cannot keep the owner of recurring schedule "${name}"`;
    if (!this.manages(permissions, namespace) || !this.manages(permissions, event?.namespace))
      throw new FlotillaError('PERMISSION_DENIED', `${refusal} without the manage permission`);
    const granted = await this.permissionsOf(owner);
    if (granted.length === 0)
      throw new FlotillaError(
        'CONDITION_FAILED',
        `${refusal}: ${ownerName(owner)} was revoked; set it from another account`,
      );
    if (!this.allows(granted, 'append', namespace))
      throw new FlotillaError(
        'PERMISSION_DENIED',
        `${refusal}: ${ownerName(owner)} may not append to the event's namespace`,
      );
    return owner;
  }

  /** Whether `previous` still exists, but may not change a schedule with this owner and namespace. */
  async locksOut(previous: AccountRef, owner: AccountRef, namespace: string): Promise<boolean> {
    if (isSameAccount(previous, owner)) return false;
    const granted = await this.permissionsOf(previous);
    if (!this.allows(granted, 'append', namespace)) return granted.length > 0;
    return !this.manages(granted, namespace) && this.manages(await this.permissionsOf(owner), namespace);
  }

  /** The number of reserves that the caller may fill. A manager of some namespaces leaves one for those of all. */
  reservesFor(namespace: string): number {
    const { permissions } = this.context.caller;
    return Number(this.manages(permissions, namespace)) + Number(this.manages(permissions, undefined));
  }

  /** A token must not keep appending after it has expired. */
  private async requireLasting(namespace: string | undefined): Promise<void> {
    if (this.manages(this.context.caller.permissions, namespace)) return;
    if (this.isDelegated || (await this.isNarrowed()))
      throw new FlotillaError(
        'PERMISSION_DENIED',
        'a token needs manage to change a recurring schedule, which outlives it; use an API key',
      );
  }

  private async isNarrowed(): Promise<boolean> {
    if (this.account === CLUSTER_ACCOUNT) return false;
    const granted = await this.permissionsOf(this.account);
    return !isDeepStrictEqual(this.context.caller.permissions.map(knownPermission), granted.map(knownPermission));
  }

  private async isProtected({ owner, event, isAnonymous }: RecurringSchedule): Promise<boolean> {
    if (isAnonymous) return false;
    const namespace = event?.namespace;
    if (isSameAccount(owner, this.account) || this.manages(this.context.caller.permissions, namespace)) return false;
    return this.manages(await this.permissionsOf(owner), namespace);
  }

  /** Empty for a revoked account. */
  private async permissionsOf(account: AccountRef): Promise<readonly Permission[]> {
    if (account === CLUSTER_ACCOUNT) return unrestricted(account).permissions;
    const cluster = requireCluster(this.context.view());
    // The account may be newer than this node's copy of the cluster state.
    if (findAccount(account, cluster.state) === undefined) await cluster.group.confirmReadIndex();
    return findAccount(account, cluster.state)?.permissions ?? [];
  }

  private manages(permissions: readonly Permission[], namespace: string | undefined): boolean {
    return this.allows(permissions, 'manage', namespace);
  }

  /** Without a namespace, the permissions must cover the whole stream. */
  private allows(permissions: readonly Permission[], action: Action, namespace: string | undefined): boolean {
    const { streamName } = this.context;
    const holder: Caller = { principal: '', permissions };
    if (!isPermitted(holder, action, streamName)) return false;
    const scope = namespacesFor(holder, action, streamName);
    return scope === undefined || (namespace !== undefined && scope.matches(namespace));
  }
}
