import { seededRandom } from '../../../src/base/index.ts';
import { type CommandProgram, commandProgram } from './command-programs.ts';
import { type RuleProgram, ruleProgram } from './rule-programs.ts';
import { type SelectorProgram, selectorProgram } from './selector-programs.ts';
import { type WriteProgram, writeProgram } from './write-programs.ts';

/** JavaScript source for `run-programs.ts`, and the choices that produced it. */
export type Program = (WriteProgram | RuleProgram | SelectorProgram | CommandProgram) & { readonly seed: number };

/** A program depends only on its own seed, so it can be replayed alone. */
export function programOf(seed: number): Program {
  const random = seededRandom(seed);
  const [share, root] = [random(), `/p${seed}`];
  // Writes have the most combinations, and cost the least.
  if (share < 0.64) return { seed, ...writeProgram(random, root) };
  if (share < 0.72) return { seed, ...ruleProgram(random, root) };
  return { seed, ...(share < 0.86 ? selectorProgram(random) : commandProgram(random)) };
}
