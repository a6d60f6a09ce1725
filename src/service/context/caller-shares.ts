import type { Caller } from '../../base/index.ts';

/** The reserve comes on top of the limit, because an application with a single key may rely on all of that. */
const RESERVE_SHARE = 1 / 8;

/**
 * Counts the use of a resource that callers may hold for as long as they like. Once it is used up, a reserve serves the
 * API keys and users that hold little of it. Callers without an account cannot be told apart.
 */
export class CallerShares {
  private used = 0;
  private readonly byPrincipal = new Map<string, number>();

  /** Whether the caller may take `amount`. A single amount may exceed an unused limit. */
  admits(caller: Caller | undefined, amount: number, limit: number): boolean {
    if (this.used === 0 || this.used + amount <= limit) return true;
    if (!hasAccount(caller)) return false;
    const reserve = Math.ceil(RESERVE_SHARE * limit);
    return (this.byPrincipal.get(caller.principal) ?? 0) + amount <= reserve && this.used + amount <= limit + reserve;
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
