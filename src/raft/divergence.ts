import type { LogIndex, Term } from '../base/index.js';
import type { Message } from './messages.js';
import type { ServerState } from './server-state.js';

/**
 * The index at which a leader's message contradicts an entry that is committed here. Leader Completeness (section
 * 3.6.3) rules that out, unless a majority has lost acknowledged entries.
 */
export function contradictedIndex({ term, log, commitIndex }: ServerState, message: Message): LogIndex | undefined {
  if (message.term < term) return undefined;
  // A compacted entry's term is unknown, but terms never decrease, so it is at most the term at the start of the log.
  const contradicts = (index: LogIndex, entryTerm: Term): boolean =>
    index <= commitIndex &&
    (index < log.beginIndex ? entryTerm > log.termOrZero(log.beginIndex) : !log.matches(index, entryTerm));
  if (message.type === 'snapshot') return contradicts(message.index, message.indexTerm) ? message.index : undefined;
  if (message.type !== 'append' || message.previousIndex > commitIndex) return undefined;
  if (contradicts(message.previousIndex, message.previousTerm)) return message.previousIndex;
  return message.entries.find((entry) => contradicts(entry.index, entry.term))?.index;
}
