import { FlotillaError } from '../../base/index.js';
import { warnOnce } from '../options/warnings.js';
import { fetchFirstCounter, sampleFirstCounter } from './first-counter.js';
import type { AggregateContext } from './shared-state.js';

/**
 * Warns, or throws POSITION_REMOVED if `isRequired`, when retention may have removed some of an aggregate's events.
 * `reported` is the first retained counter, or 0 if the node did not report it.
 */
export async function checkRetention(
  context: AggregateContext,
  reported: number,
  isRequired: boolean,
  signal: AbortSignal | undefined,
): Promise<void> {
  const firstCounter = reported || (await (isRequired ? fetchFirstCounter : sampleFirstCounter)(context, signal));
  if (firstCounter <= 1) return;
  const problem = `retention has removed events from stream "${context.stream}", so an aggregate may be incomplete`;
  if (isRequired) throw new FlotillaError('POSITION_REMOVED', problem);
  const advice = "pass { history: 'complete' } to fail instead, or { history: 'partial' } to accept this";
  warnOnce('FLOTILLA_PARTIAL_AGGREGATE', `${problem}; ${advice}`, `retention ${context.incarnation.first}`);
}
