import { invalidArgument, LIMITS } from '../base/index.ts';
import { compileGlob, DEFAULT_GLOB, type Glob, isDefaultGlob, literalGlob, type NamespaceFilter } from './glob.ts';
import { checkNamespace, isSystemNamespace, SYSTEM_NAMESPACE_PREFIX } from './names.ts';
import { compileTemplates } from './templates.ts';
import { type TermNames, TOP_LEVEL_NAMES } from './term-names.ts';
import { excerpt } from './text.ts';

/**
 * A filter prefix that ends with this character matches one exact name. Otherwise the filter for `/a/1` and `/a/1/**`
 * would have the single prefix `/a/1`, which also spans `/a/10`, `/a/11` and so on.
 */
export const NAME_END = '\0';

/** A namespace must match at least one selector. Without any, all namespaces except system namespaces match. */
export interface NamespaceSelectors {
  readonly globs?: readonly string[] | undefined;
  /** Each selects a namespace and everything below it, including components with a leading dot. */
  readonly subtrees?: readonly string[] | undefined;
  /**
   * Globs in which every component is literal or `*`. Matching hundreds of templates costs little more than matching
   * one.
   */
  readonly templates?: readonly string[] | undefined;
}

/** Namespaces to include and exclude. */
export interface NamespaceTerms extends NamespaceSelectors {
  readonly exclude?: readonly string[] | undefined;
  readonly ignoreCase?: boolean | undefined;
  /** Wildcards also match a dot at the start of a component. Test it with {@link matchesDotted}. */
  readonly matchDotted?: boolean | undefined;
  /** The stored name of `matchDotted`. */
  readonly guardsDots?: boolean | undefined;
}

export function matchesDotted({ matchDotted, guardsDots }: NamespaceTerms): boolean {
  return matchDotted === true || guardsDots === true;
}

export function selectsNamespaces({ globs, subtrees, templates }: NamespaceSelectors): boolean {
  return Boolean(globs?.length || subtrees?.length || templates?.length);
}

/** Throws INVALID_ARGUMENT, which names the invalid pattern, such as `globs[1]`. */
export function compileNamespaces(terms: NamespaceTerms, termNames = TOP_LEVEL_NAMES): NamespaceFilter {
  const { exclude = [], ignoreCase = false } = terms;
  const wanted = compileSelectors(terms, termNames);
  if (exclude.length === 0) return wanted;
  const compile: typeof compileWithoutCase = ignoreCase ? compileWithoutCase : compileGlob;
  const unwanted = exclude.map((glob, at) => compile(glob, termNames.entry('exclude', at), matchesDotted(terms)));
  return {
    prefixes: wanted.prefixes,
    names: wanted.names,
    globs: wanted.globs,
    globLists: () => globListsOf(wanted),
    matches: (namespace) => wanted.matches(namespace) && !unwanted.some((filter) => filter.matches(namespace)),
  };
}

function compileSelectors(terms: NamespaceTerms, termNames: TermNames): NamespaceFilter {
  const { globs = [], subtrees = [], templates = [], ignoreCase = false } = terms;
  if (subtrees.length + templates.length === 0) return compileGlobs(terms, termNames);
  if (ignoreCase) throw invalidArgument('ignoreCase: cannot be combined with subtrees or templates; use globs');
  const filters = subtrees.map((root, at) => compileSubtree(root, termNames.entry('subtrees', at)));
  if (globs.length > 0) filters.push(compileGlobs(terms, termNames));
  if (templates.length > 0) filters.push(compileTemplates(templates, termNames, matchesDotted(terms)));
  return unionOf(filters);
}

function compileGlobs(terms: NamespaceTerms, termNames: TermNames): NamespaceFilter {
  const { globs = [], ignoreCase = false } = terms;
  // A fast path for exact names, since most conditions use only those and each append compiles one.
  if (globs.length > 0 && !ignoreCase && globs.every(isPlainName)) return filterOfNames(globs);
  const compile: typeof compileWithoutCase = ignoreCase ? compileWithoutCase : compileGlob;
  const isOnly = globs.length <= 1 && termNames.field === '';
  const wanted = (globs.length === 0 ? [DEFAULT_GLOB] : globs).map((glob, at) =>
    compile(glob, isOnly ? 'glob' : termNames.entry('globs', at), matchesDotted(terms)),
  );
  const prefixes = wanted.map(({ literalPrefix }) => literalPrefix);
  return {
    prefixes: shortestOf(wanted.map(({ literalPrefix, names }) => (names ? literalPrefix + NAME_END : literalPrefix))),
    names: wanted.every(({ names }) => names !== undefined) ? prefixes : undefined,
    globs: ignoreCase || globs.length === 0 ? undefined : globs,
    globLists: () => (globs.length === 0 ? [] : [ignoreCase ? globs.map(withoutCasedIds) : globs]),
    matches: (namespace) => wanted.some((filter) => filter.matches(namespace)),
  };
}

function compileSubtree(root: string, field: string): NamespaceFilter {
  // System namespaces can be read, so only their prefix is exempt from the check.
  checkNamespace(isSystemNamespace(root) ? root.replace(SYSTEM_NAMESPACE_PREFIX, '/_') : root, field);
  if (root.endsWith('/')) throw invalidArgument(`${field}: ${excerpt(root)} ends with a slash; is an id missing?`);
  return subtreeOf(root);
}

/** Matches `root`, which is not validated, and every namespace below it. */
export function subtreeOf(root: string): NamespaceFilter {
  const path = `${root}/`;
  return { prefixes: [root + NAME_END, path], matches: (name) => name === root || name.startsWith(path) };
}

/** Returns the union of at least one filter. */
export function unionOf(filters: readonly NamespaceFilter[]): NamespaceFilter {
  const [only] = filters;
  if (only !== undefined && filters.length === 1) return only;
  return {
    prefixes: shortestOf(filters.flatMap(({ names, prefixes }) => names?.map((name) => name + NAME_END) ?? prefixes)),
    names: filters.every(({ names }) => names !== undefined) ? filters.flatMap(({ names }) => names ?? []) : undefined,
    globs: filters.every(({ globs }) => globs !== undefined) ? filters.flatMap(({ globs }) => globs ?? []) : undefined,
    globLists: () => [filters.flatMap((filter) => globListsOf(filter)[0] ?? DEFAULT_GLOB)],
    matches: (namespace) => filters.some((filter) => filter.matches(namespace)),
  };
}

/** Whether a pattern is a valid exact name. Doubtful cases are left to `compileGlob`. */
function isPlainName(pattern: string): boolean {
  return pattern.length <= LIMITS.globBytes && /^[\w/.:@+$%-]+$/.test(pattern);
}

function filterOfNames(names: readonly string[]): NamespaceFilter {
  return { prefixes: shortestOf(names), names, matches: (namespace) => names.includes(namespace) };
}

/** Compares the lower-case forms of pattern and namespace. */
function compileWithoutCase(
  pattern: string,
  field: string,
  matchDotted: boolean,
): Pick<Glob, 'literalPrefix' | 'names' | 'matches'> {
  const { literalPrefix } = compileGlob(pattern, field);
  const { matches } = compileGlob(pattern.toLowerCase(), field, matchDotted);
  const letter = [...literalPrefix].findIndex((character) => character.toLowerCase() !== character.toUpperCase());
  const prefix = letter === -1 ? literalPrefix : [...literalPrefix].slice(0, letter).join('');
  return { literalPrefix: prefix, matches: (namespace) => matches(namespace.toLowerCase()) };
}

/**
 * Every namespace of the filter matches a glob in each of the lists, apart from leading dots and the case of
 * components without digits. No list has the default glob, so a caller can compare any glob component by component.
 */
export function globListsOf(filter: NamespaceFilter): (readonly string[])[] {
  return declaredListsOf(filter).filter((globs) => !globs.some(isDefaultGlob));
}

function declaredListsOf({ globLists, globs, prefixes }: NamespaceFilter): (readonly string[])[] {
  if (globLists !== undefined) return globLists();
  if (globs !== undefined) return [globs];
  return prefixes.includes('') ? [] : [prefixes.map(literalGlob).flatMap(globsOfPrefix)];
}

function withoutCasedIds(glob: string): string {
  const isCasedId = (text: string): boolean => /\d/.test(text) && /[^\d-]/.test(text);
  return glob.replace(/[^/]+/g, (text) => (isCasedId(text) ? `${text.replace(/\*$/, '')}*` : text));
}

function globsOfPrefix(prefix: string): string[] {
  if (prefix.endsWith(NAME_END)) return [prefix.slice(0, -1)];
  return prefix.endsWith('/') ? [`${prefix}**`] : [`${prefix}*`, `${prefix}*/**`];
}

/** Returns the intersection of two filters. */
export function narrowed(filter: NamespaceFilter, to: NamespaceFilter): NamespaceFilter {
  const prefixes: string[] = [];
  for (const one of filter.prefixes)
    for (const other of to.prefixes) {
      if (one.startsWith(other)) prefixes.push(one);
      else if (other.startsWith(one)) prefixes.push(other);
    }
  return {
    prefixes,
    names: (filter.names ?? to.names)?.filter((name) => filter.matches(name) && to.matches(name)),
    globs: filter.globs ?? to.globs,
    globLists: () => [filter, to].flatMap(globListsOf),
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

/** Matches one namespace, whatever characters it has. */
export function exactNamespace(namespace: string): NamespaceFilter {
  return { prefixes: [namespace + NAME_END], names: [namespace], matches: (name) => name === namespace };
}
