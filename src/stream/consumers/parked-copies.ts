import { counter, type LogIndex, logIndex } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import type { CounterRange } from '../../machine/stream/index.js';
import { type EventIndex, Search } from '../event-index/index.js';
import type { LogMatches, Turns } from '../ports.js';
import { inTurns } from '../read-turns.js';
import { firstOf, indexKeptFrom, isOvertaken, type StreamGroup } from '../stream-group.js';
import { parkedNamespaces } from './parked.js';
import { selected } from './selected.js';

export interface ParkedLog {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly turns: Turns;
}

/** The copies of a group's parked events that have counters in a range, in order; as many at once as a read finds. */
export async function* parkedCopies(
  { group, index, turns }: ParkedLog,
  name: string,
  [first, last]: CounterRange,
): AsyncGenerator<readonly Event[], void, undefined> {
  const namespaces = parkedNamespaces(name);
  const matching = new Search(index, namespaces, { turns });
  const { appliedIndex } = group.state;
  const end = logIndex(Math.min((await group.indexOfCounter(counter(last))) ?? appliedIndex, appliedIndex));
  let next: LogIndex | undefined;
  for (;;) {
    const begin = firstOf(group);
    const from = Math.max(first, begin.firstCounter);
    if (from > last) return;
    next ??= (await indexKeptFrom(group, from)) ?? logIndex(end + 1);
    next = logIndex(Math.max(next, begin.index + 1));
    if (next > end) return;
    let found: LogMatches;
    try {
      found = await matching.next(next, end);
    } catch (error) {
      if (!isOvertaken(error, group, begin.firstCounter)) throw error;
      continue;
    }
    const copies = await inTurns(turns, selected(found, { namespaces }, from - 1));
    yield copies.filter(({ id }) => id.counter <= last);
    next = logIndex(found.through + 1);
  }
}
