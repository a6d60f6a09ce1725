import { type Caller, invalidArgument, LIMITS } from '../base/index.ts';
import type { TokenKeys } from '../security/index.ts';
import { checkPermissions, type UncheckedPermission } from './access.ts';
import { loggedIn, subjectOf, type TokenClaims } from './auth/authenticate.ts';
import type { LogIn } from './auth/log-in.ts';
import { requireCaller, requireCovered } from './context/authorize.ts';

/** Mirrors the request in proto/flotilla/v1/access_service.proto. */
export interface NewToken {
  /** The user to log in as. If absent or empty, the token is issued to the caller. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** If absent or empty, the token gets all of its holder's permissions. */
  readonly permissions?: readonly UncheckedPermission[] | undefined;
  /** If absent or 0, the maximum lifetime applies. */
  readonly lifetimeMs?: number | undefined;
}

export interface CreatedToken {
  readonly token: string;
  /** Unix time in milliseconds. */
  readonly expiresMs: number;
}

export interface TokenOptions {
  /** Undefined if the cluster has no key. */
  readonly keys: TokenKeys | undefined;
  /** The maximum lifetime of a token. */
  readonly maxAgeMs: number;
  readonly logIn: LogIn;
}

/** Logs users in and issues tokens, which are expiring bearer credentials with limited permissions. */
export class TokenUseCases {
  private readonly options: TokenOptions;

  constructor(options: TokenOptions) {
    this.options = options;
  }

  /**
   * Creates a token for a user who supplies a password, or for the calling API key, user or token. Rejects with
   * PERMISSION_DENIED if the token would exceed its holder's permissions, and with the errors of {@link LogIn.check}.
   */
  async createToken(caller: Caller, request: NewToken, address: string): Promise<CreatedToken> {
    const { user = '', password = '', permissions = [], lifetimeMs } = request;
    if (user === '') requireCaller(caller);
    if (user === '' && password !== '') throw invalidArgument('password: requires user');
    const { keys } = this.options;
    if (keys === undefined)
      throw invalidArgument('tokens are unavailable because a cluster without a key does not authenticate callers');
    const endMs = Date.now() + this.lifetimeOf(lifetimeMs);
    const allowed = permissions.length === 0 ? undefined : checkPermissions(permissions);
    const holder = user === '' ? caller : loggedIn(await this.options.logIn.check(user, password, address));
    if (holder.account === undefined)
      throw invalidArgument('a token requires a user or an API key; log in as a user or authenticate with an API key');
    for (const [at, permission] of (allowed ?? []).entries()) requireCovered(holder, permission, `permissions[${at}]`);
    const expiresMs = Math.min(endMs, holder.expiresMs ?? endMs);
    // A token derived from another token must not exceed that token's permissions.
    const may = allowed ?? (holder.expiresMs === undefined ? undefined : holder.permissions);
    const claims: TokenClaims = {
      sub: subjectOf(holder.account),
      fpr: holder.account.fingerprint,
      ...(may && { may }),
    };
    const token = keys.sign({ ...claims }, expiresMs);
    if (token.length <= LIMITS.tokenLength) return { token, expiresMs };
    throw invalidArgument(
      `permissions: the token would have ${token.length} characters, but the limit is ${LIMITS.tokenLength}`,
    );
  }

  private lifetimeOf(requestedMs = 0): number {
    const { maxAgeMs } = this.options;
    if (requestedMs <= maxAgeMs && requestedMs >= 0) return requestedMs || maxAgeMs;
    throw invalidArgument(`lifetime_ms: ${requestedMs} is out of range; --max-token-age allows 0 to ${maxAgeMs}`);
  }
}
