import { FlotillaError } from '../../base/index.js';
import { warnOnce } from '../options/warnings.js';
import type { AggregateContext } from './shared-state.js';

/** Warns that retention may have removed some of an aggregate's events, or throws POSITION_REMOVED if `isRequired`. */
export function reportRetention(context: AggregateContext, isRequired: boolean): void {
  const problem = `retention has removed events from stream "${context.stream}", so an aggregate may be incomplete`;
  if (isRequired) throw new FlotillaError('POSITION_REMOVED', problem);
  const advice = "pass { history: 'complete' } to fail instead, or { history: 'partial' } to accept this";
  warnOnce('FLOTILLA_PARTIAL_AGGREGATE', `${problem}; ${advice}`, `retention ${context.incarnation.first}`);
}
