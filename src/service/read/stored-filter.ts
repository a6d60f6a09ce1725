import { canonicalTags, type QueryItem } from '../../event/index.js';
import type { StoredFilter } from '../../machine/stream/index.js';
import { compileStoredFilter, type FilterTerms, portableTerm } from '../../wire/index.js';

/**
 * Validates a filter and fills in its defaults, so that equivalent filters compare equal. Terms of the `existing`
 * filter are left unchanged, because an earlier release may have stored them.
 */
export function storedFilter(terms: FilterTerms, existing?: StoredFilter): StoredFilter {
  compileStoredFilter(terms);
  const { globs = [], exclude = [], types = [], where: given = [], ignoreCase = false } = terms;
  const where = given.map((term, at) => (existing?.where.includes(term) ? term : portableTerm(term, `where[${at}]`)));
  const { subtrees, templates, tags, anyOf = [] } = terms;
  const extras: Omit<QueryItem, 'globs' | 'types'> = storedItem({ subtrees, templates, tags });
  const stored = {
    globs,
    exclude,
    types,
    where,
    ignoreCase,
    ...extras,
    ...(anyOf.length > 0 && { anyOf: anyOf.map(storedItem) }),
  };
  // Normalized terms can be longer, and must still fit the size limit.
  compileStoredFilter(stored);
  return stored;
}

/** Omits empty lists. */
function storedItem({ globs, subtrees, templates, types, tags }: QueryItem): QueryItem {
  const lists = { globs, subtrees, templates, types, tags: tags && canonicalTags(tags) };
  return Object.fromEntries(Object.entries(lists).filter(([, texts]) => texts?.length));
}
