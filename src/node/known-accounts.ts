import { setTimeout as sleep } from 'node:timers/promises';
import { type Caller, FlotillaError, LIMITS } from '../base/index.ts';
import type { Cluster } from '../cluster/index.ts';
import { type Credentials, whenExpired } from '../grpc-transport/server.ts';
import type { TokenKeys } from '../security/index.ts';
import { authenticate } from '../service/index.ts';
import type { Accounts } from '../state-machines/cluster/index.ts';

/** This node's view of the cluster's API keys and users. */
export class KnownAccounts {
  private accounts: Accounts = { apiKeys: [], users: [] };
  /** Whether the node knows all accounts that were created before it started. */
  private hasCaughtUp = false;
  private isStopped = false;
  private cancelExpiry: () => void = () => undefined;

  /**
   * Throws UNAUTHENTICATED for an invalid credential. Clients do not retry that, so a node that has not caught up since
   * it started throws NOT_READY instead.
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
      // Defer the callback, because the calls that it ends may reenter the Raft group.
      setImmediate(() => this.notify(onChange));
    });
    void this.catchUp(cluster);
  }

  stop(): void {
    this.isStopped = true;
    this.cancelExpiry();
  }

  /**
   * Calls `onChange` now and again when the next rotated secret expires, because a call that started before the
   * rotation has no expiry timer.
   */
  private notify(onChange: () => void): void {
    this.cancelExpiry();
    if (this.isStopped) return;
    const secrets = this.accounts.apiKeys.flatMap(({ previous = [] }) => previous);
    const ends = secrets.map(({ untilMs }) => untilMs).filter((untilMs) => untilMs > Date.now());
    if (ends.length > 0) this.cancelExpiry = whenExpired({ expiresMs: Math.min(...ends) }, () => this.notify(onChange));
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
