import { randomInt } from 'node:crypto';
import { type Counter, counter, term } from '../base/index.ts';
import { type LogRecord, type LogTail, sealRecord } from '../codecs/index.ts';
import { decodeAncestry, encodeAncestry } from '../state-machines/stream/index.ts';

/** No stream sustains a million events a second from the moment of its restore, so none overtakes the clock. */
const COUNTERS_PER_MS = 1000;

/** Reached in the year 2112. It leaves half of all counters for events and further gaps. */
const LATEST_START = 2 ** 52;

/** The smallest gap if the clock is wrong: four months at 100,000 events a second. */
const UNTIMED_GAP = 2 ** 40;

/**
 * Chooses the counter with which a restored or recovered log continues. It must exceed every counter that the original
 * has assigned since, and those of earlier restores of the same backup. Neither is known, so the clock provides it.
 */
export function counterAfterGap({ nextCounter, timeMs }: LogTail, nowMs: number): number {
  const start = Math.floor(nowMs) * COUNTERS_PER_MS;
  if (nowMs >= timeMs && start > nextCounter && start <= LATEST_START) return start;
  return Math.max(nextCounter, Math.min(start, LATEST_START)) + UNTIMED_GAP + randomInt(UNTIMED_GAP);
}

/** When a gap was created, provided that the clock was right. */
export function timeOfGap({ nextCounter }: { readonly nextCounter: number }): number {
  return nextCounter / COUNTERS_PER_MS;
}

/** Creates the record that ends the log which a stream shares with its parents. */
export function ancestryRecord(
  tail: LogTail,
  parents: readonly string[],
  nextCounter = counterAfterGap(tail, Date.now()),
): LogRecord {
  const payload = encodeAncestry({ parents, gapStart: tail.nextCounter });
  const header = { term: term(Math.max(1, tail.term)), firstCounter: counter(nextCounter), eventCount: 0 };
  return sealRecord(tail, { kind: 'ancestry', payloadBytes: payload.byteLength, ...header }, (to) => to.set(payload));
}

/** The next counter of the log that precedes a record. */
export function counterBefore({ kind, firstCounter, payload }: LogRecord): Counter {
  return kind === 'ancestry' ? counter(decodeAncestry(payload).gapStart) : firstCounter;
}
