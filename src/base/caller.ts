import type { ActorId } from './identifiers.js';

/** What a caller may be allowed to do, on streams and on namespaces. */
export const ACTIONS = ['append', 'read', 'consume', 'manage', 'admin', 'monitor'] as const;

export type Action = (typeof ACTIONS)[number];

/** Sets of actions that have a name. */
export const ROLES = {
  admin: ACTIONS,
  producer: ['append'],
  consumer: ['read', 'consume'],
  monitor: ['monitor'],
} as const satisfies Record<string, readonly Action[]>;

export type Role = keyof typeof ROLES;

/** What may be named where a permission is granted. */
export const ACTIONS_AND_ROLES = [...new Set([...ACTIONS, ...(Object.keys(ROLES) as Role[])])];

/** The actions that some actions and roles stand for. */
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

/** The actions that {@link Permission.groups} limits. */
export const GROUP_ACTIONS: readonly Action[] = ['read', 'consume', 'manage'];

export function namesGroups({ groups }: Pick<Permission, 'groups'>): boolean {
  return groups !== undefined && groups.length > 0;
}

/** Reads a permission that another process sent. A newer release may have further actions, which are dropped. */
export function knownPermission(
  sent: Omit<Permission, 'actions'> & { readonly actions: readonly string[] },
): Permission {
  const { streams, namespaces, groups = [] } = sent;
  const actions = ACTIONS.filter((action) => sent.actions.includes(action));
  return groups.length === 0 ? { actions, streams, namespaces } : { actions, streams, namespaces, groups };
}

/** An API key or a user, for which tokens can be made. */
export interface Account {
  readonly kind: 'key' | 'user';
  readonly name: string;
  /** Another one after each change of its secret, and for another account that is given the name later. */
  readonly fingerprint: string;
}

/** So many calls of a kind in a second, a minute or an hour; of `append` so many events. */
export interface RateLimit {
  readonly action: Action;
  readonly amount: number;
  readonly per: 's' | 'm' | 'h';
  /** All callers share it; absent: each has it. */
  readonly isGlobal?: true;
}

/** Counts what a call does against the rate limits of its caller. Both throw TOO_MANY_REQUESTS. */
export interface CallMeter {
  /** Once for each call, however often that is authorized. */
  call(action: Action): void;
  /** Below zero: so many that were counted count no more. */
  events(count: number): void;
  /** For another call of the same caller. */
  again(): CallMeter;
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
  /** The account's rate limits, which replace the node's per-caller limits. */
  readonly rateLimits?: readonly RateLimit[];
  /** Absent if no rate limit applies or the forwarding node has already counted the call. */
  readonly meter?: CallMeter;
  /** The caller's IP:PORT. Absent for in-process and forwarded calls. */
  readonly address?: string;
  /** The node that forwarded the call, if any. */
  readonly via?: ActorId;
}

/** Who calls where the caller is gone, or was not let in. */
export const NOBODY: Caller = { principal: 'nobody', permissions: [] };

/** Returns a caller with all permissions. In a cluster without a key, every caller is unrestricted. */
export function unrestricted(principal: string): Caller {
  return { principal, permissions: [{ actions: ACTIONS, streams: [], namespaces: [] }] };
}
