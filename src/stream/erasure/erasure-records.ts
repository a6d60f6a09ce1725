import { advanced, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import { decodeErasure, type ErasurePart } from '../../state-machines/stream/index.ts';
import type { Erasure } from '../base/erasure.ts';
import { retryIfOvertaken, type StreamGroup } from '../base/stream-group.ts';

export interface StoredErasurePart extends ErasurePart {
  readonly index: LogIndex;
  /** Log time, UTC milliseconds. */
  readonly timeMs: number;
}

/**
 * Yields the erasure records from `last` backwards, down to but not including `after`. It ends early if retention has
 * deleted the earlier records.
 */
export async function* erasureRecords(
  group: StreamGroup,
  last: LogIndex,
  after = logIndex(0),
): AsyncGenerator<StoredErasurePart, void, undefined> {
  for (let next = last; next > after;) {
    const from = next;
    const record = await retryIfOvertaken(group, () => erasureAtOrBefore(group, from, after));
    if (record === undefined) return;
    const part = decodeErasure(record.payload);
    yield { index: record.index, timeMs: record.timeMs, ...part };
    next = logIndex(Math.min(part.previous, record.index - 1));
  }
}

/**
 * Follows a link to the erasure record at `index`, or else searches for the last erasure record before it. Salvaging a
 * corrupt log can drop or renumber records, which leaves links that point to the wrong record.
 */
async function erasureAtOrBefore(group: StreamGroup, index: LogIndex, after: LogIndex): Promise<LogRecord | undefined> {
  if (index <= group.begin.index) return undefined;
  const [linked] = await group.readUnredacted(index, index, 1);
  if (linked?.kind === 'erasure') return linked;
  let found: LogRecord | undefined;
  for (let next = logIndex(Math.max(after, group.begin.index) + 1); next < index;) {
    const records = await group.readUnredacted(next, index, LIMITS.readChunkBytes);
    found = records.findLast(({ kind }) => kind === 'erasure') ?? found;
    next = advanced(next, logIndex(next + records.length), 'searching for an erasure');
  }
  return found;
}

/** Yields the erasures whose records end at or before `last`, newest first. */
export async function* erasuresThrough(group: StreamGroup, last: LogIndex): AsyncGenerator<Erasure, void, undefined> {
  let erasure: Erasure | undefined;
  for await (const part of erasureRecords(group, last)) {
    const { index, id = index, timeMs, events, copies, account, reason, isLast } = part;
    if (erasure?.id === id) erasure = { ...erasure, events: erasure.events + events, copies: erasure.copies + copies };
    else {
      if (erasure !== undefined) yield erasure;
      erasure = { id, lastIndex: index, timeMs, events, copies, account, reason, isComplete: isLast };
    }
  }
  if (erasure !== undefined) yield erasure;
}
