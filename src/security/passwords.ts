import { randomBytes, type ScryptOptions, scrypt, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import { WeightedSemaphore } from '../async/index.ts';

const derive = promisify<string, Buffer, number, ScryptOptions, Buffer>(scrypt);

/** 32 MiB of memory and three passes, as recommended by the OWASP Password Storage Cheat Sheet. */
const COSTS = { N: 2 ** 15, r: 8, p: 3 };
const SALT_BYTES = 16;
const HASH_BYTES = 32;

/** A dummy hash for unknown users, so that rejecting them takes as long as rejecting a wrong password. */
const DUMMY_HASH = textOf(COSTS, Buffer.alloc(SALT_BYTES), Buffer.alloc(HASH_BYTES));

/**
 * Hashes passwords with scrypt (RFC 7914). It runs one hash at a time, because scrypt is deliberately slow and shares
 * its thread pool with disk writes.
 */
export class Passwords {
  private readonly semaphore = new WeightedSemaphore({
    amount: 1,
    refusal: 'too many concurrent logins; try again or use another node',
  });

  /** Rejects with TOO_MANY_REQUESTS if too many calls are waiting. */
  async hash(password: string): Promise<string> {
    const salt = randomBytes(SALT_BYTES);
    return textOf(COSTS, salt, await this.derive(password, salt, COSTS));
  }

  /** Checks a password against a hash, which is undefined for an unknown user. May reject with TOO_MANY_REQUESTS. */
  async matches(password: string, hash: string | undefined): Promise<boolean> {
    const [, costs = '', salt = '', expected = ''] = (hash ?? DUMMY_HASH).split('$');
    const [N, r, p] = costs.split(',').map(Number);
    const derived = await this.derive(password, Buffer.from(salt, 'base64url'), { N, r, p });
    return timingSafeEqual(derived, Buffer.from(expected, 'base64url')) && hash !== undefined;
  }

  private async derive(password: string, salt: Buffer, costs: ScryptOptions): Promise<Buffer> {
    await this.semaphore.take(1);
    try {
      // Normalize, because keyboards can encode the same character differently.
      return await derive(password.normalize('NFKC'), salt, HASH_BYTES, { ...costs, maxmem: 64 * 1024 * 1024 });
    } finally {
      this.semaphore.release(1);
    }
  }
}

/** The hash starts with the algorithm and its cost parameters, so that they can be changed later. */
function textOf({ N, r, p }: typeof COSTS, salt: Buffer, hash: Buffer): string {
  return ['scrypt', [N, r, p].join(), salt.toString('base64url'), hash.toString('base64url')].join('$');
}
