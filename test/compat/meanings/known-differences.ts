import type { Difference } from './differences.ts';
import type { Program } from './programs.ts';

interface Known<Of> {
  readonly reason: string;
  readonly keys: readonly string[];
  applies(difference: Difference<Of>): boolean;
}

const KNOWN: { readonly [Of in Program as Of['family']]?: readonly Known<Of>[] } = {};

/** Returns undefined if the difference is not accepted. */
export function reasonFor(difference: Difference): string | undefined {
  const entries: readonly Known<Omit<Program, 'seed'>>[] = KNOWN[difference.program.family] ?? [];
  return entries.find((each) => each.keys.includes(difference.key) && each.applies(difference))?.reason;
}
