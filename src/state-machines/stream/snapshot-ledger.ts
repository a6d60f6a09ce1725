import { FlotillaError, LIMITS, type LogIndex } from '../../base/index.ts';
import type { Decision } from '../state-machine.ts';
import type { SnapshotCommand, StreamSettings } from './commands.ts';

/**
 * The total size of the snapshots in a range of the log. The range starts after the previous one and ends at
 * `lastIndex`, inclusive.
 */
type Range = readonly [lastIndex: number, bytes: number];

/** Tracks the validity and size of a stream's aggregate snapshots. Its own size does not depend on their number. */
export interface SnapshotLedger {
  /** The first log index after the latest discard. Snapshots in earlier records are invalid. */
  readonly validFrom: number;
  /** The space that `attributed-snapshot` records take in the retained log, in log order. */
  readonly ranges: readonly Range[];
}

export const EMPTY_LEDGER: SnapshotLedger = { validFrom: 1, ranges: [] };

/** The space that a snapshot takes in the log and the index. */
export function snapshotCost(payloadBytes: number): number {
  const copies = payloadBytes <= LIMITS.aggregateSnapshotCopyBytes ? 2 : 1;
  return copies * payloadBytes + LIMITS.aggregateSnapshotOverheadBytes;
}

/** The space that all snapshots in the retained log may take. */
export function snapshotBudget({ maxBytes = Infinity, maxEvents = Infinity }: StreamSettings = {}): number {
  return Math.min(maxBytes, maxEvents * LIMITS.aggregateSnapshotBytes);
}

/** The space that the snapshots in the retained log take. */
export function snapshotBytes({ ranges }: SnapshotLedger = EMPTY_LEDGER): number {
  return sizeOf(ranges);
}

export function ledgerAfterSave(ledger: SnapshotLedger, index: LogIndex, payloadBytes: number): SnapshotLedger {
  const ranges: Range[] = [...ledger.ranges, [index, snapshotCost(payloadBytes)]];
  if (ranges.length > LIMITS.aggregateSnapshotRanges) mergeSmallestPair(ranges);
  return { validFrom: ledger.validFrom, ranges };
}

/** Invalidates the snapshots up to `index`. Discarded snapshots stay in the log, so their size still counts. */
export function ledgerAfterDiscard({ ranges }: SnapshotLedger, index: LogIndex): SnapshotLedger {
  return { validFrom: index + 1, ranges };
}

/**
 * Drops the ranges that retention has removed completely. A partly removed range counts in full, so the total is never
 * too low.
 */
export function ledgerAfterRetention({ validFrom, ranges }: SnapshotLedger, removedThrough: LogIndex): SnapshotLedger {
  return { validFrom, ranges: ranges.filter(([lastIndex]) => lastIndex > removedThrough) };
}

/**
 * Merges the two adjacent ranges with the smallest combined size. They hold at most 1/32 of the total, which limits the
 * space that is released late because of the merge.
 */
function mergeSmallestPair(ranges: Range[]): void {
  const pairs = ranges.slice(1).map(([lastIndex, bytes], at): Range => [lastIndex, bytes + (ranges[at]?.[1] ?? 0)]);
  const smallest = pairs.reduce((least, pair) => (pair[1] < least[1] ? pair : least));
  ranges.splice(pairs.indexOf(smallest), 2, smallest);
}

/** The leader did not append a snapshot. Snapshots are a cache, so this is not reported as a failure. */
export class SkippedSnapshot extends FlotillaError {
  readonly outcome: 'over-limit' | 'outdated';

  constructor(outcome: SkippedSnapshot['outcome']) {
    super('NOT_READY', `the snapshot was not saved: ${outcome}`);
    this.outcome = outcome;
  }
}

/** Checks snapshots against the ledger as it will be at the end of the leader's log. */
export class SnapshotAdmission {
  /** The snapshots of this term that are not applied yet. */
  private pending: Range[] = [];
  private validFrom = 0;

  decide(
    command: SnapshotCommand,
    settings: StreamSettings | undefined,
    ledger = EMPTY_LEDGER,
    hasErasures = false,
  ): Decision {
    const { kind, generation, lastIndex, payloadBytes } = command;
    const validFrom = Math.max(this.validFrom, ledger.validFrom);
    // If the client reported no generation, only an event after the discard proves that the aggregate was not loaded
    // from a discarded snapshot.
    if (generation === 0 ? lastIndex < validFrom : generation !== validFrom) return skip('outdated');
    // That proof does not hold after an erasure: an older client may have applied the event to a state that it loaded
    // before the erasure.
    if (generation === 0 && hasErasures) return skip('outdated');
    const budget = snapshotBudget(settings);
    if (budget === Infinity) return { kind: 'append' };
    // Release 0.2.0 also applies this record kind, without updating the ledger. Such snapshots therefore cannot be
    // counted against the budget.
    if (kind === 'aggregate-snapshot') return skip('outdated');
    const used = sizeOf(ledger.ranges) + sizeOf(this.pending);
    return used + snapshotCost(payloadBytes) <= budget ? { kind: 'append' } : skip('over-limit');
  }

  saved(index: LogIndex, payloadBytes: number): void {
    this.pending.push([index, snapshotCost(payloadBytes)]);
  }

  discarded(index: LogIndex): void {
    this.validFrom = index + 1;
  }

  applied(appliedIndex: LogIndex): void {
    if (this.pending.length > 0) this.pending = this.pending.filter(([index]) => index > appliedIndex);
  }
}

function sizeOf(ranges: readonly Range[]): number {
  return ranges.reduce((sum, [, bytes]) => sum + bytes, 0);
}

function skip(outcome: SkippedSnapshot['outcome']): Decision {
  return { kind: 'refuse', error: new SkippedSnapshot(outcome), isCertain: true };
}
