import { isDeepStrictEqual } from 'node:util';
import { present } from '../../../src/base/index.ts';
import { literal } from './draws.ts';
import type { Outcome } from './outcomes.ts';
import type { Program } from './programs.ts';

/** One observation of a program on which a release and a later build disagree. */
export interface Difference<Of = Program> {
  readonly program: Of;
  /** The observed value, or `refusal` if only the release failed. A program may rely on that as a guard. */
  readonly key: string;
  readonly before: Outcome['observed'];
  readonly after: Outcome['observed'];
  /** The warnings and errors of the later build, one per line. */
  readonly messages: string;
}

export function differencesOf(
  programs: readonly Program[],
  released: readonly Outcome[],
  later: readonly Outcome[],
): Difference[] {
  return programs.flatMap((program, at) => {
    const { observed: before } = present(released[at], 'an outcome is missing');
    const { observed: after, messages } = present(later[at], 'an outcome is missing');
    const keys = Object.keys({ ...before, ...after }).filter((key) => !isDeepStrictEqual(before[key], after[key]));
    // If only one run failed, the other differences follow from that.
    const causes = keys.includes('error') ? [after['error'] === undefined ? 'refusal' : 'error'] : keys;
    return causes.map((key) => ({ program, key, before, after, messages: messages.join('\n') }));
  });
}

export function reportOf({ program, key, before, after, messages }: Difference): string {
  const change = key === 'refusal' ? 'an input that the release refused is accepted' : `"${key}" differs`;
  return `${change}; replay it with MEANINGS_SEED=${program.seed} MEANINGS_PROGRAMS=1

${program.source}

before: ${literal(before)}
after:  ${literal(after)}
${messages || 'no warning'}`;
}
