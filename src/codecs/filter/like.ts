import type { Work } from '../../base/index.ts';

/** The number of characters to compare between yields. */
const STEPS_PER_YIELD = 64 * 1024;

/**
 * Matches a text against a SQL LIKE pattern: `%` matches any sequence, `_` matches one character, and a backslash
 * escapes the next one. The number of steps is at most the text's length times the pattern's.
 */
export function* matchesLike(text: string, pattern: readonly LikeToken[]): Work<boolean> {
  let at = 0;
  let next = 0;
  // The position of the last "%" in the pattern, and the text position to retry from. Only that "%" backtracks.
  let percent = -1;
  let retry = 0;
  for (let steps = 1; at < text.length; steps++) {
    if (steps % STEPS_PER_YIELD === 0) yield;
    const token = pattern[next];
    const length = (text.codePointAt(at) ?? 0) > 0xffff ? 2 : 1;
    if (token === 'any') {
      percent = next++;
      retry = at;
    } else if (token === 'one' || (token !== undefined && token.character === text.slice(at, at + length))) {
      at += length;
      next++;
    } else if (percent !== -1) {
      retry += (text.codePointAt(retry) ?? 0) > 0xffff ? 2 : 1;
      at = retry;
      next = percent + 1;
    } else return false;
  }
  return pattern.slice(next).every((token) => token === 'any');
}

/** `any` represents `%`, and `one` represents `_`. */
export type LikeToken = 'any' | 'one' | { readonly character: string };

export function parseLike(pattern: string): LikeToken[] {
  const tokens: LikeToken[] = [];
  const characters = [...pattern];
  for (let at = 0; at < characters.length; at++) {
    const character = characters[at] ?? '';
    if (character === '%') tokens.push('any');
    else if (character === '_') tokens.push('one');
    else tokens.push({ character: character === '\\' ? (characters[++at] ?? character) : character });
  }
  return tokens;
}
