import { DEFAULT_GLOB, isDefaultGlob, isLiteralGlob } from './glob.ts';
import { matchesDotted, type NamespaceTerms } from './namespace-filter.ts';

/** The terms of a filter that select namespaces. At least one list is not empty. */
export interface NamespacePatterns {
  readonly globs: readonly string[];
  readonly subtrees: readonly string[];
  readonly templates: readonly string[];
  readonly ignoreCase: boolean;
  readonly matchDotted?: true;
}

export function patternsOf(terms: NamespaceTerms): NamespacePatterns {
  const { globs = [], subtrees = [], templates = [], ignoreCase = false } = terms;
  const isDefault = globs.length + subtrees.length + templates.length === 0;
  const patterns = { globs: isDefault ? [DEFAULT_GLOB] : globs, subtrees, templates, ignoreCase };
  return matchesDotted(terms) ? { ...patterns, matchDotted: true } : patterns;
}

/**
 * The patterns of `terms` that `others` lacks, or undefined if there are none. They are compared as text, but a glob
 * that skips leading dots does not cover one that matches them.
 */
export function patternsWithout(terms: NamespaceTerms, others: NamespaceTerms): NamespacePatterns | undefined {
  const own = patternsOf(terms);
  const other = patternsOf(others);
  const isWider = own.matchDotted && !other.matchDotted;
  const known = new Set([...other.globs, ...other.templates].filter((glob) => !(isWider && canSkipDots(glob))));
  const left = {
    ...own,
    globs: own.globs.filter((glob) => !known.has(glob)),
    subtrees: own.subtrees.filter((root) => !other.subtrees.includes(root)),
    templates: own.templates.filter((template) => !known.has(template)),
  };
  return globsOfPatterns(left).length === 0 ? undefined : left;
}

/** Whether a leading dot can keep a glob from matching. */
export function canSkipDots(glob: string): boolean {
  return !isLiteralGlob(glob) && !isDefaultGlob(glob);
}

export function globsOfPatterns({ globs, subtrees, templates }: NamespacePatterns): string[] {
  return [...globs, ...templates, ...subtrees.flatMap((root) => [root, `${root}/**`])];
}
