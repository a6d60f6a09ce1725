import { createRequire } from 'node:module';
import type Jwt from 'jsonwebtoken';
import { FlotillaError } from '../base/index.js';
import type { ClusterKey } from './cluster-key.js';

/** The only one: a token can't choose how it is verified. */
const ALGORITHM = 'HS256';

/**
 * Signs and verifies the tokens of a cluster: JSON Web Tokens (RFC 7519) with HMAC-SHA-256. Every node with the
 * cluster's key can, and nobody else: there is no public key to hand out.
 */
export class TokenKeys {
  /** Loaded here, so that a node without a cluster key starts faster. */
  private readonly jwt: typeof Jwt = createRequire(import.meta.url)('jsonwebtoken');
  private readonly newest: Buffer;
  private readonly all: readonly Buffer[];

  /** The first of the keys signs; tokens of any are taken, so that a key can be changed. */
  constructor(first: ClusterKey, ...others: readonly ClusterKey[]) {
    this.newest = Buffer.from(first.tokenKey);
    this.all = [this.newest, ...others.map(({ tokenKey }) => Buffer.from(tokenKey))];
  }

  /** `expiresMs`: UTC milliseconds; it is good until the second before that has ended. */
  sign(claims: Readonly<Record<string, unknown>>, expiresMs: number): string {
    const payload = { ...claims, exp: Math.floor(expiresMs / 1000) };
    return this.jwt.sign(payload, this.newest, { algorithm: ALGORITHM, noTimestamp: true });
  }

  /** What was signed, with `exp`, its end in seconds. Throws UNAUTHENTICATED. */
  verify<Claims>(token: string): Claims & { readonly exp: number } {
    let reason: unknown;
    for (const key of this.all) {
      try {
        // Whatever a node has signed is what it was asked to sign.
        return this.jwt.verify(token, key, { algorithms: [ALGORITHM] }) as Claims & { readonly exp: number };
      } catch (cause) {
        if (cause instanceof this.jwt.TokenExpiredError)
          throw new FlotillaError('UNAUTHENTICATED', 'authorization: the token has expired: get another one', {
            cause,
          });
        // Also a SyntaxError, where somebody has made one up.
        reason = cause;
      }
    }
    throw new FlotillaError('UNAUTHENTICATED', 'authorization: the token is not valid for this cluster', {
      cause: reason,
    });
  }
}
