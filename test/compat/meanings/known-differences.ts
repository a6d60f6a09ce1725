/**
 * The accepted differences between the last release and the current code. An entry names the programs and observations
 * that it covers, and demands the new result or the refusal that justifies it.
 */
import type { Difference } from './differences.js';
import { HISTORY_EVENTS } from './draws.js';
import type { Program } from './programs.js';

interface Known<Of> {
  readonly reason: string;
  readonly keys: readonly string[];
  applies(difference: Difference<Of>): boolean;
}

const isRefused = ({ after: { error, stored } }: Difference<unknown>): boolean =>
  error === 'INVALID_ARGUMENT' && Array.isArray(stored) && stored.length === HISTORY_EVENTS;

const KNOWN: { readonly [Of in Program as Of['family']]?: readonly Known<Of>[] } = {
  selector: [
    {
      reason: 'The filter key `type` was removed. It is refused, because ignoring it would select more',
      keys: ['error'],
      applies: (difference) => 'type' in difference.program.selector && isRefused(difference),
    },
  ],
};

/** Returns undefined if the difference is not accepted. */
export function reasonFor(difference: Difference): string | undefined {
  const entries: readonly Known<Omit<Program, 'seed'>>[] = KNOWN[difference.program.family] ?? [];
  return entries.find((each) => each.keys.includes(difference.key) && each.applies(difference))?.reason;
}
