/**
 * A violated invariant. Never catch it and continue: the process must exit, and verifies its data on the next start.
 */
export class AssertionFailure extends Error {
  override readonly name = 'AssertionFailure';
}

/** Throws an {@link AssertionFailure}, which ends the process, unless `condition` holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionFailure(message);
}

/** Returns `value`, asserting that it is neither undefined nor null. */
export function present<T>(value: T | undefined | null, message: string): T {
  if (value === undefined || value === null) throw new AssertionFailure(message);
  return value;
}

/**
 * Returns `to`, asserting that a loop has advanced past `from`. A loop without progress would block the event loop
 * forever, so the process exits instead and names the loop.
 */
export function advanced<Position extends number>(from: Position, to: Position, what: string): Position {
  if (to > from) return to;
  throw new AssertionFailure(`${what} made no progress: the position after ${from} is ${to}`);
}

/** Marks a branch that the types rule out. */
export function unreachable(value: never): never {
  throw new AssertionFailure(`unreachable: ${String(value)}`);
}

/** Discards an error that needs no handling, as in `.catch(ignoreFailure)`. Rethrows an {@link AssertionFailure}. */
export function ignoreFailure(error: unknown): undefined {
  if (error instanceof AssertionFailure) throw error;
  return undefined;
}
