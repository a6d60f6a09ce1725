import { setTimeout as sleep } from 'node:timers/promises';
import { type Caller, FlotillaError, LIMITS } from '../base/index.js';
import type { Cluster } from '../cluster/index.js';
import type { Accounts } from '../machine/cluster/index.js';
import { type Credentials, whenExpired } from '../rpc/server.js';
import type { TokenKeys } from '../security/index.js';
import { authenticate } from '../service/index.js';

/** The API keys and users of the cluster, as far as this node has heard of them. */
export class KnownAccounts {
  private accounts: Accounts = { apiKeys: [], users: [] };
  /** The node knows all accounts that were made before it started. */
  private hasCaughtUp = false;
  private isStopped = false;
  private cancelExpiry: () => void = () => undefined;

  /**
   * Throws UNAUTHENTICATED. That is final for a client, so a node that has not caught up since its start throws
   * NOT_READY for a credential that it does not take.
   */
  authenticate(credentials: Credentials, tokens: TokenKeys): Caller {
    try {
      return authenticate(credentials, this.accounts, tokens);
    } catch (cause) {
      if (this.hasCaughtUp || credentials.authorization === undefined || !(cause instanceof FlotillaError)) throw cause;
      const why = 'cannot verify the credential until this node has caught up with the cluster; try again';
      throw new FlotillaError('NOT_READY', why, { cause });
    }
  }

  /** Calls `onChange` whenever a credential may have become invalid. */
  follow(cluster: Cluster, onChange: () => void): void {
    this.accounts = cluster.state;
    cluster.onChange(({ apiKeys, users }) => {
      if (apiKeys === this.accounts.apiKeys && users === this.accounts.users) return;
      this.accounts = { apiKeys, users };
      // Not within the turn of the group: calls that end may ask something of it.
      setImmediate(() => this.tell(onChange));
    });
    void this.catchUp(cluster);
  }

  stop(): void {
    this.isStopped = true;
    this.cancelExpiry();
  }

  /** Tells now, and again when the next rotated secret ends: a call that began before the rotation has no timer. */
  private tell(onChange: () => void): void {
    this.cancelExpiry();
    if (this.isStopped) return;
    const secrets = this.accounts.apiKeys.flatMap(({ previous = [] }) => previous);
    const ends = secrets.map(({ untilMs }) => untilMs).filter((untilMs) => untilMs > Date.now());
    if (ends.length > 0) this.cancelExpiry = whenExpired({ expiresMs: Math.min(...ends) }, () => this.tell(onChange));
    onChange();
  }

  private async catchUp({ group }: Cluster): Promise<void> {
    while (!this.isStopped && !this.hasCaughtUp) {
      try {
        await group.confirmReadIndex();
        this.hasCaughtUp = true;
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        await sleep(LIMITS.memberRetryMs, undefined, { ref: false });
      }
    }
  }
}
