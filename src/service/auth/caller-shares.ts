import type { Caller } from '../../base/index.js';

/**
 * Counts the use of a resource that callers may hold for as long as they like. An API key or a user gets three quarters
 * of it. Callers without an account cannot be told apart.
 */
export class CallerShares {
  private used = 0;
  private readonly byPrincipal = new Map<string, number>();

  /** Describes the limit that `amount` would exceed, if any. A single amount may exceed an unused limit. */
  exceeded(caller: Caller | undefined, amount: number, limit: number): string | undefined {
    if (this.used > 0 && this.used + amount > limit) return `${limit}`;
    const own = hasAccount(caller) ? (this.byPrincipal.get(caller.principal) ?? 0) : 0;
    const share = Math.ceil((3 * limit) / 4);
    return own > 0 && own + amount > share ? `${share} per caller` : undefined;
  }

  /** A negative amount releases the resource. */
  add(caller: Caller | undefined, amount: number): void {
    this.used += amount;
    if (!hasAccount(caller)) return;
    const own = (this.byPrincipal.get(caller.principal) ?? 0) + amount;
    if (own === 0) this.byPrincipal.delete(caller.principal);
    else this.byPrincipal.set(caller.principal, own);
  }
}

function hasAccount(caller: Caller | undefined): caller is Caller {
  return caller?.account !== undefined;
}
