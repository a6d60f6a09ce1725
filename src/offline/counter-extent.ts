import type { Ancestry } from '../state-machines/stream/index.ts';

/** The fields with which a report describes an inclusive range of counters. */
export function extentOf(
  ancestry: Ancestry,
  firstCounter: number,
  lastCounter: number,
): { firstCounter: number; lastCounter: number; skippedCounters?: number } {
  const span = lastCounter - firstCounter + 1;
  const skippedCounters = span > 0 ? span - ancestry.count(firstCounter, lastCounter) : 0;
  return { firstCounter, lastCounter, ...(skippedCounters > 0 && { skippedCounters }) };
}
