import { FlotillaError, ignoreFailure, messageOf } from '../base/index.ts';

/** Holds an earlier `authorization` value. The node moves the open calls that use it to the token of this call. */
export const RENEWS_HEADER = 'flotilla-renews';

/** A token is renewed after this share of its remaining lifetime, unless less than the minimum remains. */
const RENEWAL_SHARE = 0.75;
const LIFETIME_MIN_MS = 200;
/**
 * A token function that has its own cache may return a token for a short time after the nodes have stopped accepting
 * it.
 */
const STALE_GRACE_MS = 5000;
const TIMER_MAX_MS = 2 ** 31 - 1;

/** One result of the application's token function. */
export interface IssuedToken {
  readonly authorization: string;
  /** Infinity if unknown. */
  readonly expiresMs: number;
  /** Whether it replaces a cached token that has another owner or other permissions. */
  readonly changesGrant: boolean;
  wasAccepted: boolean;
}

/** An authentication failure that another token may fix. */
class RenewableError extends FlotillaError {
  override get retryable(): boolean {
    return true;
  }
}

/** Caches a client's token, and calls the application's function when it needs a new one, never concurrently. */
export class TokenSource {
  private readonly supply: () => string | Promise<string>;
  private readonly timeoutMs: number;
  private readonly listeners = new Set<(token: IssuedToken) => void>();
  private current: IssuedToken | undefined;
  private fetching: Promise<IssuedToken> | undefined;
  private renewAtMs = Number.POSITIVE_INFINITY;
  private timer: NodeJS.Timeout | undefined;
  /**
   * Whether a node has ever accepted a token. Until then, failures suggest a wrong configuration and are reported
   * quickly.
   */
  private hasWorked = false;
  /** The first token in the current series of newly issued tokens that were all rejected. */
  private firstRejected: { readonly token: IssuedToken; readonly atMs: number } | undefined;

  constructor(supply: () => string | Promise<string>, timeoutMs: number) {
    this.supply = supply;
    this.timeoutMs = Math.min(timeoutMs, TIMER_MAX_MS);
  }

  /** The header value of the cached token, if there is one. */
  get authorization(): string | undefined {
    return this.current?.authorization;
  }

  /** Rejects with UNAUTHENTICATED if the function fails. */
  async get(): Promise<IssuedToken> {
    const { current } = this;
    if (current === undefined || Date.now() >= current.expiresMs) return await this.fetch();
    if (Date.now() >= this.renewAtMs) this.renewEarly();
    return current;
  }

  /** If calls are waiting for the function, returns the retryable error for an attempt that can wait no longer. */
  pendingError(): FlotillaError | undefined {
    if (this.fetching === undefined || Date.now() < (this.current?.expiresMs ?? 0)) return undefined;
    return new RenewableError('UNAUTHENTICATED', 'token: the function has not returned yet; check its issuer');
  }

  /** Reports each new token. While there are listeners, tokens are renewed on a timer. Returns a function to stop. */
  listen(listener: (token: IssuedToken) => void): () => void {
    this.listeners.add(listener);
    this.setTimer();
    return () => {
      this.listeners.delete(listener);
      this.setTimer();
    };
  }

  accepted(token: IssuedToken): void {
    token.wasAccepted = true;
    this.hasWorked = true;
    this.firstRejected = undefined;
  }

  /** Discards a token. Returns a retryable error, unless new tokens are being rejected too. */
  rejected(token: IssuedToken, error: FlotillaError): FlotillaError {
    if (this.current === token) this.current = undefined;
    if (!token.wasAccepted) {
      this.firstRejected ??= { token, atMs: Date.now() };
      const isInGrace = this.hasWorked && Date.now() - this.firstRejected.atMs < STALE_GRACE_MS;
      if (this.firstRejected.token !== token && !isInGrace) return error;
    }
    return new RenewableError(error.code, error.message, { cause: error, reason: error.reason });
  }

  private renewEarly(): void {
    // Ignore the failure, because the current token is still valid and the renewal is retried.
    this.fetch().catch(ignoreFailure);
  }

  private fetch(): Promise<IssuedToken> {
    this.fetching ??= this.callSupplier()
      .then((text) => {
        const authorization = `Bearer ${text}`;
        const changesGrant = grantOf(authorization) !== grantOf(this.current?.authorization ?? authorization);
        const token = { authorization, changesGrant, expiresMs: expiryOf(text), wasAccepted: false };
        this.current = token;
        for (const listener of this.listeners) listener(token);
        return token;
      })
      .finally(() => {
        const leftMs = (this.current?.expiresMs ?? 0) - Date.now();
        this.fetching = undefined;
        this.renewAtMs = leftMs < LIFETIME_MIN_MS ? Number.POSITIVE_INFINITY : Date.now() + RENEWAL_SHARE * leftMs;
        this.setTimer();
      });
    return this.fetching;
  }

  private async callSupplier(): Promise<string> {
    const { supply, timeoutMs } = this;
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(() => reject(new Error(`it did not return within ${timeoutMs} ms`)), timeoutMs).unref();
    try {
      const text: unknown = await Promise.race([supply(), late]);
      if (typeof text === 'string' && /^[!-~]+$/.test(text.trim())) return text.trim();
      throw new Error('it must return the token as a non-empty string without spaces');
    } catch (cause) {
      const Failure = this.hasWorked ? RenewableError : FlotillaError;
      throw new Failure('UNAUTHENTICATED', `token: the function failed: ${messageOf(cause)}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }

  private setTimer(): void {
    clearTimeout(this.timer);
    if (this.listeners.size === 0 || this.renewAtMs === Number.POSITIVE_INFINITY) return;
    const waitMs = Math.min(Math.max(0, this.renewAtMs - Date.now()), TIMER_MAX_MS);
    this.timer = setTimeout(() => this.renewEarly(), waitMs).unref();
  }
}

/**
 * Reads the token's `exp` claim. If the claim is absent or has passed by this machine's clock, the expiry counts as
 * unknown, because only a node can tell whether the token is valid.
 */
function expiryOf(token: string): number {
  const expiresMs = 1000 * Number(claimsOf(token)?.exp);
  return expiresMs > Date.now() ? expiresMs : Number.POSITIVE_INFINITY;
}

/** A string that is the same for tokens with the same owner and permissions. */
function grantOf(token: string): string {
  const claims = claimsOf(token);
  return claims ? JSON.stringify([claims.sub, claims.may]) : token;
}

function claimsOf(token: string): Partial<Record<'exp' | 'sub' | 'may', unknown>> | undefined {
  try {
    return JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString());
  } catch {
    return undefined;
  }
}
