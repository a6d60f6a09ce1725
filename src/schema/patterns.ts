import { createRequire } from 'node:module';
import type * as Re2 from 're2js';
import { LIMITS, messageOf } from '../base/index.ts';
import { excerpt } from '../event/index.ts';
import type { Effort } from './effort.ts';
import { type Re2Pattern, translatePattern } from './pattern-syntax.ts';

interface Pattern {
  test(text: string): boolean;
  /** Ajv uses this string as a cache key, so different patterns must return different strings. */
  toString(): string;
}

/** The patterns of one schema. RE2 reads a text once, whereas RegExp backtracks and can take exponential time. */
export class Patterns {
  private readonly effort: Effort;
  private readonly stepsMax: number;
  private readonly known = new Map<string, Pattern>();
  private steps = 0;

  constructor(effort: Effort, stepsMax: number) {
    this.effort = effort;
    this.stepsMax = stepsMax;
  }

  /** Throws a SyntaxError that names the cause. */
  compile(source: string): Pattern {
    return this.known.getOrInsertComputed(source, () => this.compileNew(source));
  }

  private compileNew(source: string): Pattern {
    if (source.length > this.stepsMax)
      throw new SyntaxError(`the pattern ${excerpt(source)} is longer than ${this.stepsMax} characters`);
    const translated = translatePattern(source);
    const { steps, lookaround } = translated;
    this.steps += steps;
    if (this.steps > this.stepsMax)
      throw new SyntaxError(`its patterns have more than ${this.stepsMax} steps with repetitions expanded`);
    const set = compileSet(translated, source);
    return {
      test: (text) => {
        this.effort.spend(MATCH_STEPS + steps * Math.max(1, text.length));
        return set.match(lookaround === 'lookahead' ? reversed(text) : text).length > 0;
      },
      toString: () => `/${source}/`,
    };
  }
}

const MATCH_STEPS = 10;

/** Lone surrogates are replaced, because reversing could pair them up. */
function reversed(text: string): string {
  return [...text.replace(/\p{Cs}/gu, '\uFFFD')].reverse().join('');
}

/** Compiles the pattern as an RE2Set with one member, because only a set accepts a memory limit. */
function compileSet({ text, lookaround }: Re2Pattern, source: string): Re2.RE2Set {
  const { RE2JS, RE2Set } = createRequire(import.meta.url)('re2js') as typeof Re2;
  const flags = lookaround === undefined ? 0 : RE2JS.LOOKBEHINDS;
  const set = new RE2Set(RE2Set.UNANCHORED, flags, LIMITS.patternStateBytes);
  try {
    set.add(text);
    set.compile();
  } catch (error) {
    const why = messageOf(error);
    const advice = why.includes('repeat count') ? '; use maxLength for more than 1000 repetitions' : '';
    throw new SyntaxError(`the pattern ${excerpt(source)} is not valid RE2 syntax: ${why}${advice}`);
  }
  return set;
}
