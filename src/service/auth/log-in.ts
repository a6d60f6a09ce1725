import { LIMITS } from '../../base/index.ts';
import type { Passwords } from '../../security/index.ts';
import { type Accounts, accountNamed, type User, wrongPassword } from '../../state-machines/cluster/index.ts';
import { LogInLimit } from './log-in-limit.ts';

/** Authenticates users by password. */
export class LogIn {
  private readonly accounts: () => Promise<Accounts>;
  private readonly passwords: Pick<Passwords, 'matches'>;
  private readonly limit = new LogInLimit();

  /** `accounts` must return up-to-date accounts, even if this node lags. */
  constructor(accounts: () => Promise<Accounts>, passwords: Pick<Passwords, 'matches'>) {
    this.accounts = accounts;
    this.passwords = passwords;
  }

  /**
   * Rejects with UNAUTHENTICATED if the password is wrong, and with TOO_MANY_REQUESTS after too many failed logins from
   * this IP address.
   */
  async check(name: string, password: string, address: string): Promise<User> {
    const user = accountNamed((await this.accounts()).users, name);
    // Truncate overlong input, which cannot match and would be slow to hash.
    const tried = password.slice(0, LIMITS.passwordLength + 1);
    const isRight = await this.limit.attempt(address, () => this.passwords.matches(tried, user?.passwordHash));
    if (user === undefined || !isRight) throw wrongPassword();
    return user;
  }
}
