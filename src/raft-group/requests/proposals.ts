import { type Counter, counter, type ErrorCode, FlotillaError, type LogIndex, type Term } from '../../base/index.ts';
import type { Command, Proposed } from '../../state-machines/index.ts';

/** A pending command and the callbacks for its outcome. */
export interface Proposal<C extends Command> {
  readonly command: C;
  /** Whether a majority has confirmed this leader since the command arrived. */
  readonly isConfirmed: boolean;
  /** When the command arrived, on the monotonic clock. */
  readonly arrivedMs: number;
  readonly resolve: (proposed: Proposed) => void;
  readonly reject: (error: FlotillaError) => void;
}

const UNKNOWN = [
  'OUTCOME_UNKNOWN',
  'leadership was lost after the proposal: it may have been appended, or may still be',
] as const;

/** Another leader's entry was committed at the same index, so this one never will be. */
const REPLACED = [
  'NOT_LEADER',
  'leadership was lost and another entry took the place of the proposal: it was not appended; send it again',
] as const;

export function notLeader(): FlotillaError {
  return new FlotillaError(
    'NOT_LEADER',
    'this node is not the leader or is transferring leadership; nothing was proposed: try again or use the leader',
  );
}

export function noLeader(): FlotillaError {
  return new FlotillaError('NO_LEADER', 'no leader is known; nothing was proposed: try again');
}

export function nothingProposed(): FlotillaError {
  return new FlotillaError('SHUTTING_DOWN', 'the node is stopping; nothing was proposed');
}

interface PendingEntry<C extends Command> {
  readonly index: LogIndex;
  readonly term: Term;
  readonly firstCounter: Counter;
  readonly proposals: readonly Proposal<C>[];
}

/**
 * Entries that this node proposed and whose outcome is not yet known. Only the entry committed at the same index
 * decides the outcome. Neither a local truncation nor a lost leadership proves that an entry will never commit.
 */
export class PendingProposals<C extends Command> {
  /**
   * In proposal order, which is not always index order: after a leadership change, newer entries may have lower
   * indexes.
   */
  private entries: PendingEntry<C>[] = [];

  get isEmpty(): boolean {
    return this.entries.length === 0;
  }

  add(entry: PendingEntry<C>): void {
    this.entries.push(entry);
  }

  /**
   * Settles all entries up to `commitIndex`. `termAt` returns the term of the entry committed at an index. Returns
   * false if any of them was replaced or has an unknown outcome.
   */
  settle(
    commitIndex: LogIndex,
    termAt: (index: LogIndex) => Term | undefined,
    onCommitted: (proposal: Proposal<C>) => void,
  ): boolean {
    const { entries } = this;
    this.entries = entries.filter(({ index }) => index > commitIndex);
    let areAllCommitted = true;
    for (const entry of entries) {
      if (entry.index > commitIndex) continue;
      const term = termAt(entry.index);
      if (term === entry.term) commit(entry, onCommitted);
      // A snapshot now covers this index, so the outcome cannot be determined.
      else if (term === undefined) reject(entry, ...UNKNOWN);
      else reject(entry, ...REPLACED);
      areAllCommitted &&= term === entry.term;
    }
    return areAllCommitted;
  }

  /** Fails the entries proposed before `term` with OUTCOME_UNKNOWN. Returns the number of their commands. */
  abandonBefore(term: number): number {
    const old = this.entries.filter((entry) => entry.term < term);
    this.entries = this.entries.filter((entry) => entry.term >= term);
    for (const entry of old) reject(entry, ...UNKNOWN);
    return old.reduce((sum, { proposals }) => sum + proposals.length, 0);
  }
}

function commit<C extends Command>(entry: PendingEntry<C>, onCommitted: (proposal: Proposal<C>) => void): void {
  let firstCounter: number = entry.firstCounter;
  for (const proposal of entry.proposals) {
    const { actor, eventCount } = proposal.command;
    proposal.resolve({ firstCounter: counter(firstCounter), actor, index: entry.index, term: entry.term });
    firstCounter += eventCount;
    onCommitted(proposal);
  }
}

function reject<C extends Command>({ proposals }: PendingEntry<C>, code: ErrorCode, message: string): void {
  for (const proposal of proposals) proposal.reject(new FlotillaError(code, message));
}
