import { LIMITS } from '../../base/index.js';
import { type Accounts, accountNamed, type User, wrongPassword } from '../../machine/cluster/index.js';
import type { Passwords } from '../../security/index.js';
import { LogInLimit } from './log-in-limit.js';

/** Knows users by their passwords. */
export class LogIn {
  private readonly accounts: () => Promise<Accounts>;
  private readonly passwords: Pick<Passwords, 'matches'>;
  private readonly limit = new LogInLimit();

  /** `accounts`: as of now, also where this node was behind. */
  constructor(accounts: () => Promise<Accounts>, passwords: Pick<Passwords, 'matches'>) {
    this.accounts = accounts;
    this.passwords = passwords;
  }

  /**
   * Rejects with UNAUTHENTICATED where the password is wrong, and with TOO_MANY_REQUESTS where many log-ins from this
   * IP address have failed.
   */
  async check(name: string, password: string, address: string): Promise<User> {
    const user = accountNamed((await this.accounts()).users, name);
    // No password is so long, and a very long text would take long.
    const tried = password.slice(0, LIMITS.passwordLength + 1);
    const isRight = await this.limit.attempt(address, () => this.passwords.matches(tried, user?.passwordHash));
    if (user === undefined || !isRight) throw wrongPassword();
    return user;
  }
}
