import { randomBytes, type ScryptOptions, scrypt, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import { Allowance } from '../rpc/index.js';

const derive = promisify<string, Buffer, number, ScryptOptions, Buffer>(scrypt);

/** 32 MiB and three passes over them: OWASP's Password Storage Cheat Sheet. */
const COSTS = { N: 2 ** 15, r: 8, p: 3 };
const SALT_BYTES = 16;
const HASH_BYTES = 32;

/** Stands for the password of users that there are not: to refuse them takes as long as to refuse a wrong password. */
const OF_NOBODY = textOf(COSTS, Buffer.alloc(SALT_BYTES), Buffer.alloc(HASH_BYTES));

/**
 * Hashes passwords with scrypt (RFC 7914), one at a time: it takes long on purpose, and the threads that do it are also
 * those that write to the disk.
 */
export class Passwords {
  private readonly turn = new Allowance({
    amount: 1,
    refusal: 'too many concurrent logins; try again or use another node',
  });

  /** Rejects with TOO_MANY_REQUESTS. */
  async hash(password: string): Promise<string> {
    const salt = randomBytes(SALT_BYTES);
    return textOf(COSTS, salt, await this.derive(password, salt, COSTS));
  }

  /** Whether this password was hashed so; undefined: nobody has one. Rejects with TOO_MANY_REQUESTS. */
  async matches(password: string, hash: string | undefined): Promise<boolean> {
    const [, costs = '', salt = '', expected = ''] = (hash ?? OF_NOBODY).split('$');
    const [N, r, p] = costs.split(',').map(Number);
    const derived = await this.derive(password, Buffer.from(salt, 'base64url'), { N, r, p });
    return timingSafeEqual(derived, Buffer.from(expected, 'base64url')) && hash !== undefined;
  }

  private async derive(password: string, salt: Buffer, costs: ScryptOptions): Promise<Buffer> {
    await this.turn.take(1);
    try {
      // What one keyboard writes as one character, another one may write as two.
      return await derive(password.normalize('NFKC'), salt, HASH_BYTES, { ...costs, maxmem: 64 * 1024 * 1024 });
    } finally {
      this.turn.give(1);
    }
  }
}

/** The text begins with the function and its costs, so that they can be others one day. */
function textOf({ N, r, p }: typeof COSTS, salt: Buffer, hash: Buffer): string {
  return ['scrypt', [N, r, p].join(), salt.toString('base64url'), hash.toString('base64url')].join('$');
}
