import { finish } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import {
  type CounterRange,
  decodeErasure,
  decodeLogBegin,
  mergeRanges,
  without,
} from '../../state-machines/stream/index.ts';
import { findingBlanks, RESTORED_PURGE } from './purged-record.ts';

/** Compares the blanks in consecutive records with the erasures among them. Restored blanks are ignored. */
export class BlankLedger {
  /** By the index of the erasure record for which they were purged. */
  private readonly blanks = new Map<number, CounterRange[]>();
  private readonly listed: CounterRange[] = [];
  private firstCounter = 1;
  private lastIndex = 0;

  add(record: LogRecord): void {
    const { kind, index, payload, purgedBy = RESTORED_PURGE } = record;
    this.lastIndex = index;
    if (kind === 'log-begin') this.firstCounter = Math.max(this.firstCounter, decodeLogBegin(payload).firstCounter);
    if (kind === 'erasure') {
      const { counters, firstCounter } = decodeErasure(payload);
      for (const range of counters.ranges()) this.listed.push(range);
      this.firstCounter = Math.max(this.firstCounter, firstCounter);
    }
    if (purgedBy === RESTORED_PURGE) return;
    const ranges = this.blanks.getOrInsert(purgedBy, []);
    for (const range of finish(findingBlanks(record))) ranges.push(range);
  }

  /** The blanks of events that are neither erased nor expired. Skips records whose erasure has not been added. */
  lost(): readonly CounterRange[] {
    const blanks = [...this.blanks].flatMap(([purgedBy, ranges]) => (purgedBy <= this.lastIndex ? ranges : []));
    return without(mergeRanges(blanks), mergeRanges([[0, this.firstCounter - 1], ...this.listed]));
  }
}

export function countLost(lost: readonly CounterRange[]): number {
  return lost.reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

export function describeLost(lost: readonly CounterRange[]): string {
  return `a purge has removed events that were never erased (${countLost(lost)}, starting at counter ${lost[0]?.[0]})`;
}
