import { FlotillaError, LIMITS } from '../../base/index.js';

const WINDOW_MS = 60_000;

/** Bounds how many passwords can be tried from one address. */
export class LogInLimit {
  /** Log-ins of this minute that have failed or are under way, by address. */
  private readonly tries = new Map<string, number>();
  private sinceMs = Number.NEGATIVE_INFINITY;

  /** To be called before a password is looked at; what it returns, once that was right. Throws TOO_MANY_REQUESTS. */
  begin(address: string): () => void {
    const nowMs = performance.now();
    // Whoever has so many addresses is held back by what a node can hash in a minute.
    if (nowMs - this.sinceMs >= WINDOW_MS || this.tries.size >= LIMITS.logInAddresses) {
      this.tries.clear();
      this.sinceMs = nowMs;
    }
    const network = networkOf(address);
    const tries = this.tries.get(network) ?? 0;
    if (tries >= LIMITS.failedLogIns)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many failed logins from this address; wait a minute', {
        retryAfterMs: Math.ceil(this.sinceMs + WINDOW_MS - nowMs),
      });
    this.tries.set(network, tries + 1);
    return () => this.tries.set(network, Math.max(0, (this.tries.get(network) ?? 0) - 1));
  }
}

/** Whoever has one address of IPv6 has the 2^64 of its network. */
function networkOf(address: string): string {
  const plain = address.replace(/^::ffff:(?=\d+\.)/, '');
  const [begin = ''] = plain.split('::', 1);
  return begin.split(':').slice(0, 4).join(':');
}
