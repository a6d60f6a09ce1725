import type { StoredFilter } from '../../machine/stream/index.js';
import { compileStoredFilter, type FilterTerms, portableTerm } from '../../wire/index.js';

/**
 * Validates a filter and writes out its defaults, so that equal filters look the same. Terms of the `existing` filter
 * stay as they are, because an earlier release may have stored them.
 */
export function storedFilter(terms: FilterTerms, existing?: StoredFilter): StoredFilter {
  compileStoredFilter(terms);
  const { globs = [], exclude = [], types = [], where: given = [], ignoreCase = false } = terms;
  const where = given.map((term, at) => (existing?.where.includes(term) ? term : portableTerm(term, `where[${at}]`)));
  const stored = { globs, exclude, types, where, ignoreCase };
  // Respelled terms can be longer, and must still fit the size limit.
  compileStoredFilter(stored);
  return stored;
}
