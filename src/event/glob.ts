import { type FlotillaError, invalidArgument, LIMITS } from '../base/index.js';
import { GlobAutomaton, type GlobToken } from './glob-automaton.js';
import { isSystemNamespace, SYSTEM_NAMESPACE_PREFIX } from './names.js';
import { excerpt, utf8Length } from './text.js';

/** Namespaces that are wanted. */
export interface NamespaceFilter {
  /** Every namespace that matches begins with one of these; an empty string says nothing. See `NAME_END`. */
  readonly prefixes: readonly string[];
  /** Where no others can match: these can. */
  readonly names?: readonly string[] | undefined;
  matches(namespace: string): boolean;
}

/** A compiled pattern over namespaces. */
export interface Glob extends NamespaceFilter {
  readonly pattern: string;
  /** It matches every namespace but the system's. */
  readonly everything: boolean;
  /** What every namespace that matches begins with; empty where nothing is known. */
  readonly literalPrefix: string;
  /** Steps: at most the pattern's length times the namespace's, of which 32 are taken at once. */
  matches(namespace: string): boolean;
}

/** Everything but the system's. */
export const DEFAULT_GLOB = '/**/*';

// What the contract's table means for the cases that it does not spell out. Pattern and name are taken apart at their
// slashes and compared component by component, so "/foo" has two, the first of them empty, and "/foo/" has three.
//
// - An empty component is one like any other: "*" and "**" match it, "?" does not. "/*" matches "/"; "/foo/*" matches
// "/foo/", not "/foo"; "/foo/*/bar" and "/foo/**/bar" match "/foo//bar", "/foo/bar" does not. - "**" in front or in the
// middle stands for zero or more components: "**/foo" matches "foo" and, with the empty one, "/foo". - "**" at the end
// stands for one or more, that is, for "**/*": so "/foo/**" matches "/foo/" and what is below it, not "/foo"; "**"
// alone matches every name that has no component with a leading dot. - Neighbouring "**" are one, so "/**/**/*" too is
// the default glob. Only the default glob is everything; "**" and "/**" mind leading dots. - A component's leading dot
// needs a literal dot that stands first, or after a star that matches nothing: "/*.x" matches "/.x"; "/*[.]x" and "/?x"
// do not. "**" never passes over a component with a leading dot. - A "/" in a class is a member that nothing can match:
// "[a/b]" is "[ab]".

/** Compiles a pattern. INVALID_ARGUMENT names `field` and the character, counted from 1, that is wrong. */
export function compileGlob(pattern: string, field = 'glob'): Glob {
  checkText(pattern, field);
  const path = DOTTED_BELOW.exec(pattern)?.[1];
  if (path === undefined) return compileNow(pattern, field);
  // Every aggregate reads with two such patterns, and few names have a leading dot, so they are compiled on demand.
  let compiled: Glob | undefined;
  const matches = (namespace: string): boolean => {
    if (!namespace.includes('/.')) return false;
    compiled ??= compileNow(pattern, field);
    return compiled.matches(namespace);
  };
  return { pattern, everything: false, literalPrefix: path, prefixes: [path], names: undefined, matches };
}

const DOTTED_BELOW = /^([^*?[]*\/)\*\*\/\.\*(?:\/\*\*)?$/;

function compileNow(pattern: string, field: string): Glob {
  // Every aggregate has a plain name and a pattern for everything below it, so these two forms skip the parser.
  const path = pattern.endsWith('/**') ? pattern.slice(0, -2) : pattern;
  const isPlain = isLiteralGlob(path);
  const tokens = isPlain ? (path === pattern ? [] : ANYTHING_BELOW) : parseGlob(pattern, field);
  const literals = tokens.findIndex(({ kind }) => kind !== 'literal');
  const prefix = isPlain ? path : textOf(tokens.slice(0, literals));
  const isAnythingBelow =
    literals === tokens.length - 2 && tokens.at(-2)?.kind === 'recursive' && tokens.at(-1)?.kind === 'star';
  const everything = isAnythingBelow && (prefix === '' || prefix === '/') && !pattern.endsWith('**');
  const system = pattern.startsWith(SYSTEM_NAMESPACE_PREFIX);
  const matchesForm = everything ? () => true : matcherOf();
  const matches = (namespace: string): boolean => (system || !isSystemNamespace(namespace)) && matchesForm(namespace);
  return {
    pattern,
    everything,
    literalPrefix: everything ? '' : prefix,
    prefixes: [everything ? '' : prefix],
    names: literals === -1 ? [prefix] : undefined,
    matches,
  };

  /** The cheapest way to match what the pattern consists of. */
  function matcherOf(): (name: string) => boolean {
    if (literals === -1) return (name) => name === prefix;
    // Everything below a literal path, as most consumers ask for: only a leading dot can stand in a name's way.
    if (isAnythingBelow && prefix !== '')
      return (name) => name.startsWith(prefix) && !name.includes('/.', prefix.length - 1);
    const automaton = new GlobAutomaton(tokens);
    return (name) => name.startsWith(prefix) && automaton.matches(name);
  }
}

const ANYTHING_BELOW: readonly GlobToken[] = [{ kind: 'recursive' }, { kind: 'star' }];

function textOf(literals: readonly GlobToken[]): string {
  return literals.map((token) => (token.kind === 'literal' ? String.fromCodePoint(token.codePoint) : '')).join('');
}

/**
 * The tokens of a pattern; neighbouring `**` are one, and one at the end has a `*` behind it. A class ends at its own
 * `]`: a slash in it separates nothing and, as no character that a class may match is one, matches nothing either.
 *
 * Throws INVALID_ARGUMENT with `field` and the character, counted from 1, that is wrong.
 */
function parseGlob(pattern: string, field: string): GlobToken[] {
  const characters = [...pattern];
  const tokens: GlobToken[] = [];
  for (let at = 0; at < characters.length; at++) {
    const character = characters[at] ?? '';
    if (character === '*' && characters[at + 1] === '*') {
      checkRecursive(characters, at, pattern, field);
      if (tokens.at(-1)?.kind !== 'recursive') tokens.push({ kind: 'recursive' });
      // Its slash goes with it.
      at += 2;
      if (at >= characters.length) tokens.push({ kind: 'star' });
    } else if (character === '[') {
      const end = classEnd(characters, at);
      if (end === undefined) throw refused(pattern, field, at, 'the character class is empty or has no closing "]"');
      tokens.push(parseClass(characters.slice(at + 1, end)));
      at = end;
    } else if (character === '*') tokens.push({ kind: 'star' });
    else if (character === '?') tokens.push({ kind: 'any' });
    else tokens.push({ kind: 'literal', codePoint: codePointOf(character) });
  }
  return tokens;
}

function checkText(pattern: string, field: string): void {
  const refusal = (why: string): FlotillaError => invalidArgument(`${field}: the glob ${excerpt(pattern)} ${why}`);
  if (pattern === '') throw refusal('is empty at character 1; use "/**/*" to match everything');
  const bytes = pattern.length > LIMITS.globBytes ? pattern.length : utf8Length(pattern);
  if (bytes === undefined) throw refusal('contains a lone surrogate, which is not Unicode text');
  if (bytes > LIMITS.globBytes) throw refusal(`is longer than ${LIMITS.globBytes} bytes`);
  if (pattern.includes('\0')) throw refusal(`contains a NUL character at character ${[...pattern].indexOf('\0') + 1}`);
}

/** Two stars are a whole component or an error. */
function checkRecursive(characters: readonly string[], at: number, pattern: string, field: string): void {
  const before = characters[at - 1];
  const after = characters[at + 2];
  if (after === '*') throw refused(pattern, field, at, 'there are more than two stars in a row');
  if ((before !== undefined && before !== '/') || (after !== undefined && after !== '/')) {
    throw refused(pattern, field, at, '"**" must be a whole component, between slashes');
  }
}

function refused(pattern: string, field: string, at: number, why: string): FlotillaError {
  return invalidArgument(`${field}: the glob ${excerpt(pattern)} is invalid at character ${at + 1}: ${why}`);
}

/** Position of the `]` that ends the class which opens at `start`. Its first member may be a `]` itself. */
function classEnd(characters: readonly string[], start: number): number | undefined {
  const first = characters[start + 1] === '!' ? start + 2 : start + 1;
  const end = characters.indexOf(']', first + 1);
  return end === -1 ? undefined : end;
}

/** Reads what stands between the brackets. A `-` that is not between two members is one itself. */
function parseClass(characters: readonly string[]): GlobToken {
  const negated = characters[0] === '!';
  const members = (negated ? characters.slice(1) : characters).map(codePointOf);
  const ranges: number[] = [];
  for (let at = 0; at < members.length; ) {
    const first = members[at] ?? 0;
    const last = members[at + 2];
    if (characters[at + (negated ? 2 : 1)] === '-' && last !== undefined) {
      ranges.push(first, last);
      at += 3;
    } else {
      ranges.push(first, first);
      at++;
    }
  }
  return { kind: 'class', negated, ranges };
}

function codePointOf(character: string): number {
  return character.codePointAt(0) ?? 0;
}

/** Whether no character of a pattern stands for others. */
export function isLiteralGlob(pattern: string): boolean {
  return !/[*?[]/.test(pattern);
}

/** The pattern that matches this text alone: characters that stand for others there are put into brackets. */
export function literalGlob(text: string): string {
  return text.replace(/[*?[]/g, '[$&]');
}
