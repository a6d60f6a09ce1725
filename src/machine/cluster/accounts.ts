import { FlotillaError, LIMITS, type Permission, type RateLimit } from '../../base/index.js';

interface AccountState {
  /** As the log names its holder. */
  readonly name: string;
  readonly permissions: readonly Permission[];
  /** What it may do in a time, in place of what a node lets every one do; absent: nothing else. */
  readonly rateLimits?: readonly RateLimit[];
  /** UTC milliseconds, by the clock of the leader then. */
  readonly createdMs: number;
}

/** What a program shows to be let in. */
export interface ApiKey extends AccountState {
  /** SHA-256 of the secret, 64 hexadecimal digits: the secret itself is nowhere. */
  readonly hash: string;
  /**
   * Earlier secrets, the oldest first, and until when they are good, UTC milliseconds. There may be several, because a
   * rotation is repeated where its answer was lost.
   */
  readonly previous?: readonly { readonly hash: string; readonly untilMs: number }[];
}

export interface NewSecret extends Pick<ApiKey, 'name' | 'hash'> {
  /** 0: earlier secrets end at once, whatever the clock of a node says. */
  readonly previousUntilMs: number;
}

/** A person that logs in. */
export interface User extends AccountState {
  /** What scrypt made of the password, with its salt and costs: the password itself is nowhere. */
  readonly passwordHash: string;
}

/** Everything that can be let in, as the cluster's state has it. */
export interface Accounts {
  /** In the order in which they were made. */
  readonly apiKeys: readonly ApiKey[];
  /** Likewise. */
  readonly users: readonly User[];
}

export interface AccountName {
  readonly name: string;
}

export interface NewPassword extends Pick<User, 'name' | 'passwordHash'> {
  /** The hash of the password that its user has shown; absent: whichever it has. */
  readonly replaces?: string | undefined;
}

/** Names are compared without regard to case. Undefined where there is none. */
export function accountNamed<Account extends AccountName>(all: readonly Account[], name: string): Account | undefined {
  return all.find((each) => each.name.toLowerCase() === name.toLowerCase());
}

/** Who fails to log in is not told whether there is such a user. */
export function wrongPassword(): FlotillaError {
  return new FlotillaError('UNAUTHENTICATED', 'user, password: invalid user name or password');
}

/** Why there can be no further one of this name. */
export function refusalOfAccount(
  what: 'API key' | 'user',
  all: readonly AccountName[],
  { name }: AccountName,
): FlotillaError | undefined {
  const holder = accountNamed(all, name);
  if (holder !== undefined) return new FlotillaError('ALREADY_EXISTS', `${what} "${holder.name}" already exists`);
  if (all.length < LIMITS.accounts) return undefined;
  return new FlotillaError(
    'LIMIT_REACHED',
    `the cluster has reached its limit of ${LIMITS.accounts} accounts of this kind; remove one first`,
  );
}
