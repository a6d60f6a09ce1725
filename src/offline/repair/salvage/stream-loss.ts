import { logIndex } from '../../../base/index.ts';
import { type Checkpoint, type LogTail, sha256Hex } from '../../../codecs/index.ts';
import { encodeContent } from '../../../state-machines/cluster/index.ts';
import {
  type Ancestry,
  type CounterRange,
  mergeRanges,
  StreamMachine,
  without,
} from '../../../state-machines/stream/index.ts';
import type { SalvagedLog } from './salvaged-log.ts';

/** The data of a stream that no surviving replica can provide. */
export interface StreamLoss {
  /** The missing events, as inclusive ranges of the counters in their ids. */
  readonly missing: readonly { readonly firstCounter: number; readonly lastCounter: number }[];
  /**
   * The batches whose idempotency key is lost, so that a retry appends them again. Keys are stored as hashes, so only
   * the counters are known. Absent if there are none. Unreadable entries and a lost end may have held further keys.
   */
  readonly lostIdempotencyKeys?: StreamLoss['missing'];
  /** If false, an unknown number of events after the stream's last counter may also be missing. */
  readonly isEndKnown: boolean;
  /**
   * The number of log entries with unknown content. Besides events, they may have held changes to settings, consumer
   * groups or producers.
   */
  readonly unreadableEntries: number;
  /** True if the settings, schemas, channels, consumer groups and webhooks from before the oldest segment are lost. */
  readonly isStateLost: boolean;
}

export interface Assessment {
  readonly firstCounter: number;
  readonly lastCounter: number;
  readonly ancestry: Ancestry;
  readonly hasLinks: boolean;
  readonly loss: StreamLoss;
}

export const NO_LOSS: StreamLoss = { missing: [], isEndKnown: true, unreadableEntries: 0, isStateLost: false };

/** Whether a salvage, repair or recovery found everything. */
export function isLossless({ missing, isEndKnown, unreadableEntries, isStateLost }: StreamLoss): boolean {
  return missing.length === 0 && isEndKnown && unreadableEntries === 0 && !isStateLost;
}

/** Reads the whole log to determine its losses. Events that retention had deleted do not count as missing. */
export async function assess(log: SalvagedLog): Promise<Assessment> {
  const { best, start, isStateLost } = log;
  const machine = StreamMachine.decode(stateAtStart(log));
  const ranges: CounterRange[] = [[0, start.before.nextCounter - 1]];
  const keyless: CounterRange[] = [];
  let unreadable = 0;
  for await (const { record, missing, lostKeys, isUnreadable } of log.records()) {
    machine.apply(record, sha256Hex);
    ranges.push(...missing);
    keyless.push(...lostKeys);
    if (isUnreadable) unreadable++;
  }
  const unreached = Math.max(0, best.last.index - machine.appliedIndex);
  const { ancestry, begin, lastCounter } = machine;
  const gaps = ancestry.counterGaps.map(({ gapStart, nextCounter }): CounterRange => [gapStart, nextCounter - 1]);
  const missing = without(mergeRanges(ranges), mergeRanges([[0, begin.firstCounter - 1], ...gaps]));
  return {
    firstCounter: ancestry.firstFrom(begin.firstCounter),
    lastCounter,
    ancestry,
    hasLinks: machine.links !== undefined,
    loss: {
      missing: missing.map(namedRange),
      ...(keyless.length > 0 && { lostIdempotencyKeys: keyless.map(namedRange) }),
      isEndKnown: best.isLastKnown && unreached === 0,
      unreadableEntries: unreadable + unreached,
      isStateLost,
    },
  };
}

function namedRange([firstCounter, lastCounter]: CounterRange): StreamLoss['missing'][number] {
  return { firstCounter, lastCounter };
}

/**
 * Returns the checkpoint from which a salvaged stream is rebuilt. It has no members, so the caller must append a
 * configuration.
 */
export function checkpointOf(log: SalvagedLog, incarnation: string): Checkpoint {
  const { before } = log.start;
  const membership = { voters: [], outgoing: [], learners: [], members: [] };
  return {
    incarnation,
    before,
    membership,
    membershipIndex: logIndex(0),
    state: beginningAt(before, stateAtStart(log)),
  };
}

/**
 * Sets the state's first retained event to the start of the salvaged log, in case the oldest segment is lost. The
 * state's first line is JSON.
 */
function beginningAt({ index, nextCounter }: LogTail, state: Uint8Array): Uint8Array {
  const lineEnd = state.includes(0x0a) ? state.indexOf(0x0a) : state.byteLength;
  const line = JSON.parse(Buffer.from(state.subarray(0, lineEnd)).toString()) as object;
  return Buffer.concat([
    encodeContent({ ...line, begin: { firstCounter: nextCounter, index } }),
    state.subarray(lineEnd),
  ]);
}

function stateAtStart({ start: { before, state } }: SalvagedLog): Uint8Array {
  const { index, nextCounter, timeMs } = before;
  const blank = encodeContent({ index, nextCounter, timeMs, begin: { firstCounter: 1, index: 0 } });
  return state ?? Buffer.concat([blank, Buffer.from('\n')]);
}
