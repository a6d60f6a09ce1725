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

/** Some actions, on some streams, on some of their namespaces. */
export interface Permission {
  readonly actions: readonly Action[];
  /** By name; none: all streams, and what is about no stream. */
  readonly streams: readonly string[];
  /** Globs that select them; none: all namespaces, the system's, too. */
  readonly namespaces: readonly string[];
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

/** A principal that calls, and what it may do: made by the door that a call comes in by. */
export interface Caller {
  /** As the log names it. */
  readonly principal: string;
  readonly permissions: readonly Permission[];
  /** What it has shown a credential of; absent: the cluster's key, or nothing. */
  readonly account?: Account;
  /** UTC milliseconds: its token, or its secret that was rotated, is good until then; absent: it does not expire. */
  readonly expiresMs?: number;
  /** What its account may do in a time, in place of what every one may. */
  readonly rateLimits?: readonly RateLimit[];
  /** Absent: nothing limits it, or the node that has passed the call on has counted it. */
  readonly meter?: CallMeter;
  /** IP:PORT from which it calls this node; absent: it is no caller over a network, or came by way of another node. */
  readonly address?: string;
  /** The node that has passed the call on, where one has. */
  readonly via?: ActorId;
}

/** Who calls where the caller is gone, or was not let in. */
export const NOBODY: Caller = { principal: 'nobody', permissions: [] };

/** A caller that may do everything: without security that is every one that reaches the node. */
export function unrestricted(principal: string): Caller {
  return { principal, permissions: [{ actions: ACTIONS, streams: [], namespaces: [] }] };
}
