import { literalGlob, mayMatchTemplate } from '../../../event/index.js';
import type { EventKind } from '../event-kind.js';

/** One alternative of a filter or a condition that requires tags. */
export interface TagSelection {
  readonly tags: readonly string[];
  /** The kinds that derive some tag and that the alternative may select. */
  readonly kinds: readonly EventKind[];
}

/** Takes a filter, a query item or a list of items with plain terms. Invalid terms are left for the call to reject. */
export function tagSelections(
  candidates: readonly EventKind[],
  terms: unknown,
  outerTags: readonly string[] = [],
): TagSelection[] {
  if (typeof terms !== 'object' || terms === null) return [];
  if (Array.isArray(terms)) return terms.flatMap((item) => tagSelections(candidates, item, outerTags));
  const { tags: own, anyOf, glob, globs, templates, subtree, subtrees, ignoreCase } = terms as Record<string, unknown>;
  const tags = [...outerTags, ...textsOf(own)];
  if (tags.length === 0 && !Array.isArray(anyOf)) return [];
  const roots = textsOf(subtree, subtrees).map((root) => `${literalGlob(root.replace(/\/$/, ''))}/**`);
  const patterns = ignoreCase === true ? [] : [...textsOf(glob, globs, templates), ...roots];
  const kinds = candidates.filter(
    ({ hasTags, template }) =>
      hasTags && (patterns.length === 0 || patterns.some((each) => mayMatchTemplate(each, template.glob))),
  );
  return Array.isArray(anyOf) ? tagSelections(kinds, anyOf, tags) : [{ tags, kinds }];
}

export function textsOf(...values: unknown[]): string[] {
  return values.flat().filter((each) => typeof each === 'string');
}
