import { compileStoredFilter, type FilterTerms } from './filter.ts';
import { outdatedTermProblem, parseTerm } from './where-term.ts';

/**
 * Checks a filter that a client wants to store, and returns the problems of terms that only earlier releases accepted.
 * The node makes the final decision, because it allows them if the consumer group, channel or webhook already has them.
 */
export function checkFilterToStore(terms: FilterTerms): string[] {
  compileStoredFilter(terms);
  return (terms.where ?? []).flatMap((term, at) => {
    const problem = outdatedTermProblem(term);
    if (problem === undefined) parseTerm(term, `where[${at}]`);
    return problem ?? [];
  });
}
