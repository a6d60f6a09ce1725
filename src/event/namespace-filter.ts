import { LIMITS } from '../base/index.js';
import { compileGlob, DEFAULT_GLOB, type Glob, type NamespaceFilter } from './glob.js';

/**
 * A filter prefix that ends with this character matches one exact name. Otherwise the filter for `/a/1` and `/a/1/**`
 * would have the single prefix `/a/1`, which also spans `/a/10`, `/a/11` and so on.
 */
export const NAME_END = '\0';

/** Namespace globs to include and exclude. */
export interface NamespaceTerms {
  /** If empty, matches all namespaces except system namespaces. */
  readonly globs?: readonly string[] | undefined;
  readonly exclude?: readonly string[] | undefined;
  readonly ignoreCase?: boolean | undefined;
}

/** Throws INVALID_ARGUMENT, which names the invalid pattern, such as `globs[1]`, prefixed with `path`. */
export function compileNamespaces(
  { globs = [], exclude = [], ignoreCase = false }: NamespaceTerms,
  path = '',
): NamespaceFilter {
  // A fast path for exact names, since most conditions use only those and each append compiles one.
  if (globs.length > 0 && exclude.length === 0 && !ignoreCase && globs.every(isPlainName)) return filterOfNames(globs);
  const compile: typeof compileWithoutCase = ignoreCase ? compileWithoutCase : compileGlob;
  const [only = DEFAULT_GLOB, ...others] = globs;
  const wanted = [compile(only, others.length === 0 && path === '' ? 'glob' : `${path}globs[0]`)];
  for (const [at, glob] of others.entries()) wanted.push(compile(glob, `${path}globs[${at + 1}]`));
  const unwanted = exclude.map((glob, at) => compile(glob, `${path}exclude[${at}]`));
  const prefixes = wanted.map(({ literalPrefix }) => literalPrefix);
  return {
    prefixes: shortestOf(wanted.map(({ literalPrefix, names }) => (names ? literalPrefix + NAME_END : literalPrefix))),
    names: wanted.every(({ names }) => names !== undefined) ? prefixes : undefined,
    matches: (namespace) =>
      wanted.some((filter) => filter.matches(namespace)) && !unwanted.some((filter) => filter.matches(namespace)),
  };
}

/** Whether a pattern is a valid exact name. Doubtful cases are left to `compileGlob`. */
function isPlainName(pattern: string): boolean {
  return pattern.length <= LIMITS.globBytes && /^[\w/.:@+-]+$/.test(pattern);
}

function filterOfNames(names: readonly string[]): NamespaceFilter {
  return { prefixes: shortestOf(names), names, matches: (namespace) => names.includes(namespace) };
}

/** Compares the lower-case forms of pattern and namespace. */
function compileWithoutCase(pattern: string, field: string): Pick<Glob, 'literalPrefix' | 'names' | 'matches'> {
  const { literalPrefix } = compileGlob(pattern, field);
  const { matches } = compileGlob(pattern.toLowerCase(), field);
  const letter = [...literalPrefix].findIndex((character) => character.toLowerCase() !== character.toUpperCase());
  const prefix = letter === -1 ? literalPrefix : [...literalPrefix].slice(0, letter).join('');
  return { literalPrefix: prefix, matches: (namespace) => matches(namespace.toLowerCase()) };
}

/** Returns the intersection of two filters. */
export function narrowed(filter: NamespaceFilter, to: NamespaceFilter): NamespaceFilter {
  return {
    prefixes: filter.prefixes.flatMap((one) =>
      to.prefixes.flatMap((other) => (one.startsWith(other) ? [one] : other.startsWith(one) ? [other] : [])),
    ),
    names: (filter.names ?? to.names)?.filter((name) => filter.matches(name) && to.matches(name)),
    matches: (namespace) => filter.matches(namespace) && to.matches(namespace),
  };
}

function shortestOf(prefixes: readonly string[]): string[] {
  return prefixes.filter((prefix, at) => !isCovered(prefix, at, prefixes));
}

/** Whether another prefix makes this one redundant. Among duplicates, the first is kept. */
function isCovered(prefix: string, at: number, prefixes: readonly string[]): boolean {
  return prefixes.some((other, place) =>
    other.length < prefix.length ? prefix.startsWith(other) : place < at && other === prefix,
  );
}
