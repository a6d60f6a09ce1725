import type { LogIndex, Term } from '../base/index.ts';
import type { Message } from './messages.ts';
import type { ServerState } from './server-state.ts';

/**
 * The index at which a leader's message contradicts an entry that is committed here. Leader Completeness (section
 * 3.6.3) rules that out, unless a majority has lost acknowledged entries.
 */
export function contradictedIndex(server: ServerState, message: Message): LogIndex | undefined {
  if (message.term < server.term) return undefined;
  if (message.type === 'snapshot')
    return contradicts(server, message.index, message.indexTerm) ? message.index : undefined;
  if (message.type !== 'append' || message.previousIndex > server.commitIndex) return undefined;
  if (contradicts(server, message.previousIndex, message.previousTerm)) return message.previousIndex;
  for (const { index, term } of message.entries) if (contradicts(server, index, term)) return index;
  return undefined;
}

function contradicts({ log, commitIndex }: ServerState, index: LogIndex, term: Term): boolean {
  if (index > commitIndex) return false;
  // A compacted entry's term is unknown, but terms never decrease, so it is at most the term at the start of the log.
  return index < log.beginIndex ? term > log.termOrZero(log.beginIndex) : !log.matches(index, term);
}
