import { literalParameterOf } from '../../event/index.js';
import { warnOnce } from './warnings.js';

/** Warns of a template in valid patterns or filters. It is not refused, because a namespace may contain braces. */
export function warnOfTemplate(term: unknown, field: string): void {
  const problem = literalParameterOf(term, field);
  if (problem !== undefined) warnOnce('FLOTILLA_LITERAL_PATTERN', problem);
}
