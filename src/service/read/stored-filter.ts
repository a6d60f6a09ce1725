import type { StoredFilter } from '../../machine/stream/index.js';
import { compileFilter, type FilterTerms } from '../../wire/index.js';

/** A filter as a stream keeps it: with every default written out, so that two that are the same look so. */
export function storedFilter(terms: FilterTerms): StoredFilter {
  compileFilter(terms);
  const { globs = [], exclude = [], types = [], where = [], ignoreCase = false } = terms;
  return { globs, exclude, types, where, ignoreCase };
}
