import { createRequire } from 'node:module';
import type * as Re2 from 're2js';
import { LIMITS, messageOf } from '../base/index.js';
import { excerpt } from '../event/index.js';
import type { Effort } from './effort.js';

interface Pattern {
  test(text: string): boolean;
  /** Ajv takes patterns for one where this is the same. */
  toString(): string;
}

/**
 * The patterns of one schema. RE2 goes through a text once, where RegExp tries one way after the other, and for some
 * patterns they are more than can be counted.
 */
export class Patterns {
  private readonly effort: Effort;
  private readonly known = new Map<string, Pattern>();
  private steps = 0;

  constructor(effort: Effort) {
    this.effort = effort;
  }

  /** Throws a SyntaxError, which says what is wrong. */
  compile(source: string): Pattern {
    const pattern = this.known.get(source) ?? this.compileNew(source);
    this.known.set(source, pattern);
    return pattern;
  }

  private compileNew(source: string): Pattern {
    const steps = stepsOf(source);
    this.steps += steps;
    if (this.steps > LIMITS.patternSteps)
      throw new SyntaxError(`its patterns have more than ${LIMITS.patternSteps} steps with repetitions expanded`);
    const set = compileSet(source);
    return {
      test: (text) => {
        this.effort.spend(steps * text.length);
        return set.match(text).length > 0;
      },
      toString: () => source,
    };
  }
}

/** A set of one pattern: a set takes a bound for what it remembers. */
function compileSet(source: string): Re2.RE2Set {
  const { RE2JS, RE2Set } = createRequire(import.meta.url)('re2js') as typeof Re2;
  const set = new RE2Set(RE2Set.UNANCHORED, 0, LIMITS.patternStateBytes);
  try {
    set.add(RE2JS.translateRegExp(source));
    set.compile();
  } catch (error) {
    throw new SyntaxError(`the pattern ${excerpt(source)} is not valid RE2 syntax: ${messageOf(error)}`);
  }
  return set;
}

/** A repeat with numbers; the first group is there where it repeats a group. */
const REPEAT = /(\)?)\{(\d+)(?:,(\d*))?\}/g;

/** Such as `\p{L}`, which stands for hundreds of ranges. */
const UNICODE_CLASS = /\\p/gi;

/** RE2 writes repeats out, and a short pattern can be a million steps: this many at most. */
function stepsOf(source: string): number {
  let steps = source.length + 50 * (source.match(UNICODE_CLASS)?.length ?? 0);
  let times = 1;
  for (const [, group, min, max] of source.matchAll(REPEAT)) {
    const repeats = Math.max(1, Number(min), Number(max ?? 0));
    if (group === '') steps += repeats;
    else times *= repeats;
  }
  return steps * times;
}
