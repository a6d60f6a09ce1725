import { Semaphore } from '../../async/index.ts';
import { FlotillaError, LIMITS } from '../../base/index.ts';

const WINDOW_MS = 60_000;

/** Limits the number of failed logins per IP address. */
export class LogInLimit {
  /** Failed logins in the current minute, by network. */
  private readonly failures = new Map<string, number>();
  /** Logins from a network run one at a time, so that concurrent guesses cannot exceed the limit. */
  private readonly queues = new Map<string, { readonly turn: Semaphore; length: number }>();
  private sinceMs = Number.NEGATIVE_INFINITY;

  /**
   * Queues a password check and returns its result. Rejects with TOO_MANY_REQUESTS if the address is over its limit.
   */
  async attempt(address: string, isRight: () => Promise<boolean>): Promise<boolean> {
    const network = networkOf(address);
    const queue = this.queues.getOrInsertComputed(network, () => ({ turn: new Semaphore(1), length: 0 }));
    if (queue.length >= LIMITS.unauthenticatedCalls)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many concurrent logins from this address; try again');
    queue.length++;
    try {
      return await queue.turn.run(async () => {
        this.requireAttemptLeft(network);
        if (await isRight()) return true;
        this.failures.set(network, (this.failures.get(network) ?? 0) + 1);
        return false;
      });
    } finally {
      if (--queue.length === 0) this.queues.delete(network);
    }
  }

  private requireAttemptLeft(network: string): void {
    const nowMs = performance.now();
    // Also reset the counts if too many networks are tracked. A caller with that many addresses is limited by the speed
    // of password hashing instead.
    if (nowMs - this.sinceMs >= WINDOW_MS || this.failures.size >= LIMITS.logInAddresses) {
      this.failures.clear();
      this.sinceMs = nowMs;
    }
    if ((this.failures.get(network) ?? 0) < LIMITS.failedLogIns) return;
    throw new FlotillaError('TOO_MANY_REQUESTS', 'too many failed logins from this address; wait a minute', {
      retryAfterMs: Math.ceil(this.sinceMs + WINDOW_MS - nowMs),
    });
  }
}

/** Groups IPv6 addresses by /64 prefix, because one client typically controls the whole prefix. */
function networkOf(address: string): string {
  const plain = address.replace(/^::ffff:(?=\d+\.)/, '');
  const [begin = ''] = plain.split('::', 1);
  return begin.split(':').slice(0, 4).join(':');
}
