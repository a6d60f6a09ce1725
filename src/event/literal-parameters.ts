/** Finds templates, such as `/orders/{id}`, among patterns in which braces are ordinary characters. */
import { excerpt } from './text.js';

/** A whole component that is a name in braces. A GUID in braces is not one. */
const PARAMETER = /(?<=^|\/)\{[A-Za-z_]\w*(?:-[A-Za-z]+)*\}(?=\/|$)/;

export const SUBTREE_KEYS: readonly string[] = ['subtree', 'subtrees'];
export const GLOB_KEYS: readonly string[] = ['glob', 'globs', 'exclude', 'templates', 'anyOf', 'expectNone'];

/** The keys that hold patterns or query items, in the client's options and in JSON. */
const PATTERN_KEYS: ReadonlySet<string> = new Set([...GLOB_KEYS, ...SUBTREE_KEYS, 'namespaces']);

/** Describes the first template in a valid filter, condition or permission. */
export function literalParameterIn(terms: object): string | undefined {
  for (const key in terms) {
    const problem = PATTERN_KEYS.has(key) ? literalParameterOf(Reflect.get(terms, key), key) : undefined;
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** Like {@link literalParameterIn}, for a pattern, a query item or a list of them. */
export function literalParameterOf(term: unknown, field: string): string | undefined {
  if (Array.isArray(term)) return term.reduce((found, each) => found ?? literalParameterOf(each, field), undefined);
  if (typeof term === 'object' && term !== null) return literalParameterIn(term);
  if (typeof term !== 'string' || !term.includes('{')) return undefined;
  const [parameter] = PARAMETER.exec(term) ?? [];
  if (parameter === undefined) return undefined;
  return (
    `${field}: ${parameter} in ${excerpt(term)} matches only the text ${parameter}; ` +
    `use a glob with * for any value, or with [{]${parameter.slice(1)} for that text`
  );
}
