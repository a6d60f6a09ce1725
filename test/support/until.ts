import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

/** The default timeout. It is generous because tests may run on a slow, shared machine. */
export const DEADLINE_MS = 60_000;

/** Polls are frequent at first, so short waits end promptly, and then slow down, so long waits cost little CPU time. */
const POLL_MS = 40;
const POLL_MS_MAX = 150;

export interface UntilOptions {
  readonly timeoutMs?: number;
  readonly everyMs?: number;
  /** Describes the last observed state, for the timeout message. */
  readonly state?: () => string;
}

/**
 * Polls until `condition` returns a value other than false or undefined, and returns that value. On timeout, fails with
 * a message that includes `what`.
 */
export async function until<T>(
  what: string,
  condition: () => T | Promise<T>,
  options: UntilOptions = {},
): Promise<Exclude<T, false | undefined>> {
  const { timeoutMs = DEADLINE_MS, everyMs, state = () => '' } = options;
  const startMs = performance.now();
  for (;;) {
    const found = await condition();
    if (found !== false && found !== undefined) return found as Exclude<T, false | undefined>;
    const waitedMs = performance.now() - startMs;
    if (waitedMs > timeoutMs) assert.fail(`timed out after ${timeoutMs} ms waiting until ${what}\n${state()}`);
    await sleep(everyMs ?? Math.min(POLL_MS + waitedMs / 15, POLL_MS_MAX));
  }
}
