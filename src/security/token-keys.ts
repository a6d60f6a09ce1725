import { createSecretKey, type KeyObject } from 'node:crypto';
import { createRequire } from 'node:module';
import type Jwt from 'jsonwebtoken';
import { FlotillaError } from '../base/index.ts';
import type { ClusterKey } from './cluster-key.ts';
import { CursorCipher } from './cursor-cipher.ts';

/** The only accepted algorithm, so that a token cannot choose how it is verified. */
const ALGORITHM = 'HS256';

/**
 * Signs and verifies a cluster's tokens, which are JSON Web Tokens (RFC 7519) with HMAC-SHA-256. There is no public
 * key, so only holders of the cluster key can sign or verify.
 */
export class TokenKeys {
  /** Loaded here, so that a node without a cluster key starts faster. */
  private readonly jwt: typeof Jwt = createRequire(import.meta.url)('jsonwebtoken');
  /**
   * The keys are KeyObjects and not Buffers, because the library would first try to parse a Buffer as a public key on
   * every call.
   */
  private readonly newest: KeyObject;
  private readonly all: readonly KeyObject[];
  readonly cursors: CursorCipher;

  /** Signs with the first key, but accepts tokens of any key to allow key rotation. */
  constructor(first: ClusterKey, ...others: readonly ClusterKey[]) {
    this.newest = createSecretKey(first.tokenKey);
    this.all = [this.newest, ...others.map(({ tokenKey }) => createSecretKey(tokenKey))];
    this.cursors = new CursorCipher(first.tokenKey, ...others.map(({ tokenKey }) => tokenKey));
  }

  /** Signs a token that expires at `expiresMs`, in UTC milliseconds, rounded down to a whole second. */
  sign(claims: Readonly<Record<string, unknown>>, expiresMs: number): string {
    const payload = { ...claims, exp: Math.floor(expiresMs / 1000) };
    return this.jwt.sign(payload, this.newest, { algorithm: ALGORITHM, noTimestamp: true });
  }

  /** Returns the token's claims, including its expiry `exp` in seconds. Throws UNAUTHENTICATED if it is invalid. */
  verify<Claims>(token: string): Claims & { readonly exp: number } {
    let reason: unknown;
    for (const key of this.all) {
      try {
        // The cast is safe, because only a node can have signed these claims.
        return this.jwt.verify(token, key, { algorithms: [ALGORITHM] }) as Claims & { readonly exp: number };
      } catch (cause) {
        if (cause instanceof this.jwt.TokenExpiredError)
          throw new FlotillaError('UNAUTHENTICATED', 'authorization: the token has expired: get another one', {
            cause,
            reason: 'INVALID_TOKEN',
          });
        // This includes a SyntaxError for a malformed token.
        reason = cause;
      }
    }
    throw new FlotillaError('UNAUTHENTICATED', 'authorization: the token is not valid for this cluster', {
      cause: reason,
      reason: 'INVALID_TOKEN',
    });
  }
}
