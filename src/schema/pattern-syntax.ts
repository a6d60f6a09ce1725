/** Translates the ECMAScript patterns of JSON Schema into RE2 patterns that match the same texts. */
import { createRequire } from 'node:module';
import type * as Regexpp from '@eslint-community/regexpp';
import type * as Re2 from 're2js';
import { excerpt } from '../event/index.ts';

const load: (name: string) => unknown = createRequire(import.meta.url);

interface Piece {
  readonly text: string;
  /** The size of the compiled program, in which RE2 expands repetitions. */
  readonly steps: number;
}

export interface Re2Pattern extends Piece {
  /** re2js can only look behind, so a pattern that looks ahead is reversed and must be given the reversed text. */
  readonly lookaround?: 'lookahead' | 'lookbehind' | undefined;
}

/** The cost of a class such as `\p{L}`, which expands to hundreds of ranges. */
const PROPERTY_STEPS = 50;

/** Throws a SyntaxError for constructs that cannot be matched in linear time. */
export function translatePattern(source: string): Re2Pattern {
  const tree = parse(source, true) ?? (RE2_ONLY.test(source) ? undefined : parse(source, false));
  if (tree === undefined) return asRe2(source);
  const refuse = (why: string): never => {
    throw new SyntaxError(`the pattern ${excerpt(source)} ${why}`);
  };
  let lookaround: Re2Pattern['lookaround'];
  let classSteps = 0;
  regexpp().visitRegExpAST(tree, {
    onBackreferenceEnter: () => refuse('has a backreference, which is not supported; list the alternatives instead'),
    onAssertionEnter: ({ kind }) => {
      if (kind !== 'lookahead' && kind !== 'lookbehind') return;
      if ((lookaround ?? kind) !== kind) refuse('has both lookahead and lookbehind; use two patterns in "allOf"');
      lookaround = kind;
    },
    onCharacterClassEnter: ({ elements }) => {
      classSteps += elements.length;
    },
    onCharacterSetEnter: ({ kind }) => {
      if (kind === 'property') classSteps += PROPERTY_STEPS;
      else if (kind === 'space') classSteps++;
    },
  });
  const { text, steps } = alternativesOf(tree, lookaround === 'lookahead');
  return { text, steps: steps + classSteps, lookaround };
}

/** Syntax of RE2 and of Rust, which Pydantic uses. ECMAScript without the `u` flag would read it as plain text. */
const RE2_ONLY = /\\[AaPpQZz]|\\[ux]\{|\[:\^?[a-z]+:\]|[\u{10000}-\u{10ffff}]/u;

function regexpp(): typeof Regexpp {
  return load('@eslint-community/regexpp') as typeof Regexpp;
}

function parse(source: string, unicode: boolean): Regexpp.AST.Pattern | undefined {
  try {
    return new (regexpp().RegExpParser)({ ecmaVersion: 2024 }).parsePattern(source, 0, source.length, { unicode });
  } catch {
    return undefined;
  }
}

/** Matches a counted repetition. The first capture is non-empty if it repeats a group. */
const REPEAT = /(\)?)\{(\d+)(?:,(\d*))?\}/g;

/** Reads a pattern as RE2 syntax. Without a syntax tree, the steps assume that all repeated groups are nested. */
function asRe2(source: string): Re2Pattern {
  let steps = source.length + PROPERTY_STEPS * (source.match(/\\p/gi)?.length ?? 0);
  let times = 1;
  for (const [, group, min, max] of source.matchAll(REPEAT)) {
    const repeats = Math.max(1, Number(min), Number(max ?? 0));
    if (group === '') steps += repeats;
    else times *= repeats;
  }
  return { text: (load('re2js') as typeof Re2).RE2JS.translateRegExp(source), steps: steps * times };
}

type Branching = { readonly alternatives: readonly Regexpp.AST.Alternative[] };

function alternativesOf({ alternatives }: Branching, isReversed: boolean, opening = '(?:'): Piece {
  let steps = alternatives.length;
  const texts = alternatives.map(({ elements }) => {
    const pieces = elements.map((element) => pieceOf(element, isReversed));
    for (const piece of pieces) steps += piece.steps;
    return (isReversed ? pieces.reverse() : pieces).map(({ text }) => text).join('');
  });
  return { text: `${opening}${texts.join('|')})`, steps };
}

function pieceOf(node: Regexpp.AST.Element, isReversed: boolean): Piece {
  switch (node.type) {
    case 'Group':
    case 'CapturingGroup':
      return alternativesOf(node, isReversed);
    case 'Quantifier': {
      const { min, max } = node;
      const { text, steps } = pieceOf(node.element, isReversed);
      const times = Math.max(1, max === Infinity ? min : max);
      return { text: `${text}{${min},${max === Infinity ? '' : max}}`, steps: 1 + steps * times };
    }
    case 'Assertion':
      if ('alternatives' in node) return alternativesOf(node, isReversed, node.negate ? '(?<!' : '(?<=');
      if (node.kind === 'word') return { text: node.raw, steps: 1 };
      return { text: (node.kind === 'start') === isReversed ? '$' : '^', steps: 1 };
    case 'CharacterClass': {
      const members = node.elements.map(rangesOf).join('');
      // RE2 has no empty class.
      const isNegated = members === '' ? !node.negate : node.negate;
      return { text: `[${isNegated ? '^' : ''}${members || complement([])}]`, steps: 1 };
    }
    default:
      return { text: `[${rangesOf(node)}]`, steps: 1 };
  }
}

type Range = readonly [first: number, last?: number];

/** RE2's `\s` is ASCII only, and its `.` excludes only the line feed. */
const SPACES: readonly Range[] = [
  [0x9, 0xd],
  [0x20],
  [0xa0],
  [0x1680],
  [0x2000, 0x200a],
  [0x2028, 0x2029],
  [0x202f],
  [0x205f],
  [0x3000],
  [0xfeff],
];
const LINE_ENDS: readonly Range[] = [[0xa], [0xd], [0x2028, 0x2029]];
/** Emoji patterns from schema generators use this property, which RE2 lacks. */
const REGIONAL_INDICATORS: readonly Range[] = [[0x1f1e6, 0x1f1ff]];

/** RE2 knows general categories only by their short names. */
const CATEGORIES: ReadonlyMap<string, string> = new Map([
  ['Letter', 'L'],
  ['Lowercase_Letter', 'Ll'],
  ['Uppercase_Letter', 'Lu'],
  ['Mark', 'M'],
  ['Number', 'N'],
  ['Decimal_Number', 'Nd'],
  ['digit', 'Nd'],
  ['Punctuation', 'P'],
  ['Symbol', 'S'],
  ['Separator', 'Z'],
]);

/** The RE2 syntax for a character or set inside a character class. */
function rangesOf(node: Regexpp.AST.Node): string {
  if (node.type === 'Character') return rangeText([node.value]);
  if (node.type === 'CharacterClassRange') return rangeText([node.min.value, node.max.value]);
  if (node.type !== 'CharacterSet') throw new SyntaxError(`${excerpt(node.raw)} is not supported in a pattern`);
  if (node.kind === 'any') return complement(LINE_ENDS);
  if (node.kind === 'space') return setText(SPACES, node.negate);
  if (node.kind !== 'property' || node.key === 'Script_Extensions' || node.key === 'scx') return node.raw;
  const name = node.value ?? node.key;
  if (name === 'Regional_Indicator' || name === 'RI') return setText(REGIONAL_INDICATORS, node.negate);
  return `\\${node.negate ? 'P' : 'p'}{${CATEGORIES.get(name) ?? name}}`;
}

function setText(ranges: readonly Range[], isNegated: boolean): string {
  return isNegated ? complement(ranges) : ranges.map(rangeText).join('');
}

function rangeText([first, last = first]: Range): string {
  return `\\x{${first.toString(16)}}-\\x{${last.toString(16)}}`;
}

function complement(ranges: readonly Range[]): string {
  let next = 0;
  let text = '';
  for (const [first, last = first] of ranges) {
    text += rangeText([next, first - 1]);
    next = last + 1;
  }
  return text + rangeText([next, 0x10ffff]);
}
