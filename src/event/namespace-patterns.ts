import { DEFAULT_GLOB } from './glob.ts';

/** The terms of a filter that select namespaces. At least one list is not empty. */
export interface NamespacePatterns {
  readonly globs: readonly string[];
  readonly subtrees: readonly string[];
  readonly templates: readonly string[];
  readonly ignoreCase: boolean;
}

type Terms = { readonly [Name in keyof NamespacePatterns]?: NamespacePatterns[Name] | undefined };

export function patternsOf({
  globs = [],
  subtrees = [],
  templates = [],
  ignoreCase = false,
}: Terms): NamespacePatterns {
  const isDefault = globs.length + subtrees.length + templates.length === 0;
  return { globs: isDefault ? [DEFAULT_GLOB] : globs, subtrees, templates, ignoreCase };
}

/** The patterns of `terms` that `others` lacks, or undefined if there are none. They are compared as text. */
export function patternsWithout(terms: Terms, others: Terms): NamespacePatterns | undefined {
  const [own, other] = [patternsOf(terms), patternsOf(others)];
  const known = new Set([...other.globs, ...other.templates]);
  const left = {
    globs: own.globs.filter((glob) => !known.has(glob)),
    subtrees: own.subtrees.filter((root) => !other.subtrees.includes(root)),
    templates: own.templates.filter((template) => !known.has(template)),
    ignoreCase: own.ignoreCase,
  };
  return globsOfPatterns(left).length === 0 ? undefined : left;
}

export function globsOfPatterns({ globs, subtrees, templates }: NamespacePatterns): string[] {
  return [...globs, ...templates, ...subtrees.flatMap((root) => [root, `${root}/**`])];
}
