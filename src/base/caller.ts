import type { ActorId } from './identifiers.ts';

/** The actions that a permission can allow on streams and namespaces. */
export const ACTIONS = ['append', 'read', 'consume', 'manage', 'admin', 'monitor', 'erase'] as const;

export type Action = (typeof ACTIONS)[number];

/** Named sets of actions. */
export const ROLES = {
  // The `admin` action implies `erase`, also in accounts that were created before it existed.
  admin: ACTIONS.filter((action) => action !== 'erase'),
  producer: ['append'],
  consumer: ['read', 'consume'],
  monitor: ['monitor'],
} as const satisfies Record<string, readonly Action[]>;

export type Role = keyof typeof ROLES;

/** The names that are accepted when granting a permission. */
export const ACTIONS_AND_ROLES = [...new Set([...ACTIONS, ...(Object.keys(ROLES) as Role[])])];

/** Expands a list of action and role names into actions. */
export function actionsIn(names: readonly string[]): Action[] {
  const named = names.flatMap((name): readonly string[] => (Object.hasOwn(ROLES, name) ? ROLES[name as Role] : [name]));
  return ACTIONS.filter((action) => named.includes(action));
}

/** Allows a set of actions on selected streams and namespaces. */
export interface Permission {
  readonly actions: readonly Action[];
  /** Stream names. If empty, covers all streams and cluster-wide operations. */
  readonly streams: readonly string[];
  /** Namespace globs. If empty, covers all namespaces, including system namespaces. */
  readonly namespaces: readonly string[];
  /**
   * Consumer group names. If there are any, `read`, `consume` and `manage` cover only these groups and nothing else in
   * the stream. `append` is not affected.
   */
  readonly groups?: readonly string[];
}

export function allowsAction({ actions }: Pick<Permission, 'actions'>, action: Action): boolean {
  return actions.includes(action) || (action === 'erase' && actions.includes('admin'));
}

/** The actions that {@link Permission.groups} limits. */
export const GROUP_ACTIONS: readonly Action[] = ['read', 'consume', 'manage'];

export function namesGroups({ groups }: Pick<Permission, 'groups'>): boolean {
  return groups !== undefined && groups.length > 0;
}

/**
 * Parses a permission that another process sent. Unknown actions, which a newer release may have added, are dropped.
 */
export function knownPermission(
  sent: Omit<Permission, 'actions'> & { readonly actions: readonly string[] },
): Permission {
  const { streams, namespaces, groups = [] } = sent;
  const actions = ACTIONS.filter((action) => sent.actions.includes(action));
  return groups.length === 0 ? { actions, streams, namespaces } : { actions, streams, namespaces, groups };
}

/** An API key or a user. Tokens are issued for accounts. */
export interface Account {
  readonly kind: 'key' | 'user';
  readonly name: string;
  /** Changes when the secret changes, and differs for a later account with the same name. */
  readonly fingerprint: string;
}

/** The allowed number of calls of one action per second, minute or hour. For `append`, the limit counts events. */
export interface RateLimit {
  readonly action: Action;
  readonly amount: number;
  readonly per: 's' | 'm' | 'h';
  /** If set, all callers share the limit. Otherwise it applies to each caller. */
  readonly isGlobal?: true;
}

/** Charges a call against its caller's rate limits. `call` and `events` throw TOO_MANY_REQUESTS. */
export interface CallMeter {
  /** Charges the call once, even if it is authorized several times. */
  call(action: Action): void;
  /** Charges events. A negative count refunds them. */
  events(count: number): void;
  /** Returns a meter for another call by the same caller. */
  again(): CallMeter;
  /** The limits that `events` charges. */
  appendLimits?(): RateLimit[];
}

/** An authenticated principal and its permissions, created by the transport that received the call. */
export interface Caller {
  /** The name used in logs. */
  readonly principal: string;
  readonly permissions: readonly Permission[];
  /** The authenticated account. Absent for the cluster key and for anonymous callers. */
  readonly account?: Account;
  /** Identifies the account in stored state. Unlike `account`, it is forwarded with a call. */
  readonly accountRef?: string;
  /** When the token or rotated secret expires, in Unix milliseconds. Absent if it does not expire. */
  readonly expiresMs?: number;
  /** Set for every token except a user's plain login. It is not forwarded with a call. */
  readonly isDelegated?: boolean;
  /** The account's rate limits, which replace the node's per-caller limits. */
  readonly rateLimits?: readonly RateLimit[];
  /** Absent if no rate limit applies or the forwarding node has already counted the call. */
  readonly meter?: CallMeter;
  /** The caller's IP:PORT. Absent for in-process and forwarded calls. */
  readonly address?: string;
  /** The id that the caller's client gave itself. In a forwarded call, the result of {@link sourceOf}. */
  readonly clientId?: string | undefined;
  /** The node that forwarded the call, if any. */
  readonly via?: ActorId;
}

/** A client without an id is known only by its host, because its calls may use several connections. */
export function sourceOf({ clientId, address = '' }: Caller): string {
  return clientId ?? address.replace(/:\d+$/, '');
}

/** Identifies the client of a call, on every node. */
export function clientOf(caller: Caller): string {
  return `${caller.accountRef ?? ''} ${sourceOf(caller)}`;
}

/** The `address` of a caller in the node's own process. */
export const IN_PROCESS = 'in-process';

export function isInProcess({ address, via }: Caller): boolean {
  return address === IN_PROCESS && via === undefined;
}

/** The callers without an account. Stored idempotency keys are hashed with these texts, so do not reword them. */
export const UNNAMED_PRINCIPALS = {
  anonymous: 'anybody',
  hostProcess: 'the host process',
  clusterKey: 'the holder of the cluster key',
} as const;

/** The unauthenticated caller, which has no permissions. */
export const UNAUTHENTICATED_CALLER: Caller = { principal: 'nobody', permissions: [] };

/** Returns a caller with all permissions. In a cluster without a key, every caller is unrestricted. */
export function unrestricted(principal: string): Caller {
  return { principal, permissions: [{ actions: ROLES.admin, streams: [], namespaces: [] }] };
}
