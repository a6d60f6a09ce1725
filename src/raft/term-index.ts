import { assert, type LogIndex, logIndex, present, type Term, term } from '../base/index.ts';

/** The first index of a term in the log. */
export interface TermStart {
  readonly term: Term;
  readonly index: LogIndex;
}

/** The index and term of a log's last entry. */
export interface LastEntry {
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
}

/** Whether one log is less up to date than another (dissertation, section 3.6.1). */
export function isBehind(one: LastEntry, other: LastEntry): boolean {
  return one.lastTerm < other.lastTerm || (one.lastTerm === other.lastTerm && one.lastIndex < other.lastIndex);
}

/**
 * The consensus core's view of the log: its start, its end and the first index of each term. That is enough for the log
 * matching check, elections and backtracking by whole terms, and it stays small as the log grows.
 */
export class TermIndex {
  /** Sorted by index and term. The first element is the entry just before the start of the log. */
  private starts: TermStart[];
  private last: LogIndex;

  /** `begin` is the entry before the first one, which has index 0 and term 0 in an uncompacted log. */
  constructor(begin: { index: LogIndex; term: Term }, starts: readonly TermStart[], lastIndex: LogIndex) {
    this.starts = [{ index: begin.index, term: begin.term }, ...starts];
    this.last = lastIndex;
    for (const [position, start] of this.starts.entries()) {
      const before = this.starts[position - 1];
      assert(before === undefined || (start.index > before.index && start.term >= before.term), 'terms out of order');
    }
    assert(lastIndex >= this.lastStart.index, 'the last term starts after the end of the log');
  }

  get beginIndex(): LogIndex {
    return present(this.starts[0], 'the start of the log is missing').index;
  }

  get lastIndex(): LogIndex {
    return this.last;
  }

  get lastTerm(): Term {
    return this.lastStart.term;
  }

  /** Returns undefined if `index` is outside the log. */
  termAt(index: LogIndex): Term | undefined {
    if (index < this.beginIndex || index > this.last) return undefined;
    // Search from the end, because nearly all lookups are for recent terms.
    let at = this.starts.length - 1;
    while (at > 0 && (this.starts[at]?.index ?? 0) > index) at--;
    return this.starts[at]?.term;
  }

  /** Whether the log has an entry with this index and term, including the entry just before its start. */
  matches(index: LogIndex, termOfEntry: Term): boolean {
    return this.termAt(index) === termOfEntry;
  }

  /** Whether a log that ends with this entry is at least as up to date as this one (dissertation, section 3.6.1). */
  isUpToDate(lastIndex: LogIndex, lastTerm: Term): boolean {
    return !isBehind({ lastIndex, lastTerm }, this);
  }

  append(index: LogIndex, termOfEntry: Term): void {
    assert(index === this.last + 1, `entry ${index} does not follow ${this.last}`);
    assert(termOfEntry >= this.lastTerm, 'terms in the log must not decrease');
    if (termOfEntry > this.lastTerm) this.starts.push({ index, term: termOfEntry });
    this.last = index;
  }

  /** Appends the entries up to `lastIndex`, among which these terms start. */
  extend(starts: readonly TermStart[], lastIndex: LogIndex): void {
    for (const start of starts) {
      assert(start.index > this.last, `a term cannot start at ${start.index}, which is in the log`);
      this.last = logIndex(start.index - 1);
      this.append(start.index, start.term);
    }
    assert(lastIndex >= this.last, `the log already extends beyond ${lastIndex}`);
    this.last = lastIndex;
  }

  /** Removes all entries after `index`. */
  truncateAfter(index: LogIndex): void {
    assert(index >= this.beginIndex && index <= this.last, `can't truncate after ${index}`);
    while (this.starts.length > 1 && this.lastStart.index > index) this.starts.pop();
    this.last = index;
  }

  /** Removes all entries up to and including `index`, so that the log starts after it. */
  compactThrough(index: LogIndex): void {
    const termOfEntry = this.termAt(index);
    assert(termOfEntry !== undefined, `the log cannot start after ${index}, which is out of range`);
    const kept = this.starts.filter((start) => start.index > index);
    this.starts = [{ index, term: termOfEntry }, ...kept];
  }

  /** Resets to an empty log that starts after the given entry. */
  replaceWith(begin: TermStart): void {
    this.starts = [begin];
    this.last = begin.index;
  }

  /**
   * Returns the highest index up to `limit` whose term is at most `termLimit`. Later entries cannot match a log that
   * has `termLimit` at `limit`. This skips a whole term per step (dissertation, section 3.5, "one RPC for each term").
   */
  lastIndexAtMost(limit: LogIndex, termLimit: Term): LogIndex {
    const at = this.starts.findLastIndex((start) => start.index <= limit && start.term <= termLimit);
    const end = (this.starts[at + 1]?.index ?? this.last + 1) - 1;
    return logIndex(Math.max(Math.min(limit, end), this.beginIndex));
  }

  /** Returns the term at `index`, or 0 if it is outside the log. */
  termOrZero(index: LogIndex): Term {
    return this.termAt(index) ?? term(0);
  }

  private get lastStart(): TermStart {
    return present(this.starts.at(-1), 'the start of the log is missing');
  }
}
