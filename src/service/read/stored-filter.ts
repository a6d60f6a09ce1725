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
  const stored = { globs, exclude, types, where, ignoreCase };
  // Normalized terms can be longer, and must still fit the size limit.
  compileStoredFilter(stored);
  return stored;
}
