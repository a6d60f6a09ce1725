import type { Work } from '../../../base/index.ts';
import { insertEntry, lowerBound, mergeEntries, type SortedEntries, sortEntries, sortingEntries } from './entries.ts';

/** Each sorted group of entries is at least this many times as long as the next. */
const GROUP_RATIO = 32;
const RECENT_ENTRIES = 256;

/** The entries of a memory table. `bytes` changes when the table grows. */
export type EntryMemory = Pick<SortedEntries, 'bytes' | 'logIndexOf'>;

/** Some entries of a memory table, sorted by key and log index. */
class EntryList<Starts extends ArrayLike<number> = ArrayLike<number>> implements SortedEntries {
  readonly starts: Starts;
  /** Where the last search or visit ended. The next one usually starts there. */
  guess = -1;
  private readonly memory: EntryMemory;

  constructor(memory: EntryMemory, starts: Starts) {
    this.memory = memory;
    this.starts = starts;
  }

  get bytes(): Uint8Array {
    return this.memory.bytes;
  }

  get rows(): number {
    return this.starts.length;
  }

  startOf(row: number): number {
    return this.starts[row] ?? 0;
  }

  logIndexOf(entry: number): number {
    return this.memory.logIndexOf(entry);
  }

  /** Returns the first row at or after a key and log index. */
  moveTo(key: string, index: number): number {
    this.guess = lowerBound(this, key, index, this.guess);
    return this.guess;
  }
}

/** The entries of one kind of key, which are sorted only when a query needs that kind. */
export class EntryLists {
  /** In log order. */
  readonly unsorted: number[] = [];
  private readonly memory: EntryMemory;
  /** Consecutive groups of entries, oldest first. */
  private readonly groups: EntryList<Uint32Array>[] = [];
  /** The entries after the groups. A query that follows a small append inserts them here. */
  private readonly recent: EntryList<number[]>;
  private lists: readonly EntryList[];

  constructor(memory: EntryMemory) {
    this.memory = memory;
    this.recent = new EntryList<number[]>(memory, []);
    this.lists = [this.recent];
  }

  /** All entries in consecutive lists, oldest first. */
  sorted(): readonly EntryList[] {
    const { unsorted, recent } = this;
    if (unsorted.length === 0) return this.lists;
    if (unsorted.length + recent.starts.length > RECENT_ENTRIES) {
      const group = new Uint32Array(unsorted.splice(0));
      sortEntries(this.memory.bytes, group);
      this.addGroup(group, GROUP_RATIO);
    } else for (const entry of unsorted.splice(0)) insertEntry(this.memory.bytes, recent.starts, entry);
    return this.lists;
  }

  /** All entries in one list. None may be added meanwhile. */
  *sortingAll(): Work<Uint32Array> {
    const group = new Uint32Array(this.unsorted);
    yield* sortingEntries(this.memory.bytes, group);
    // A query may have sorted them in the meantime.
    const isMissing = this.unsorted.splice(0).length > 0;
    return this.addGroup(isMissing ? group : new Uint32Array(0), Number.POSITIVE_INFINITY);
  }

  /** Merges the newest entries with the recent ones, and with the groups less than `ratio` times as long. */
  private addGroup(newest: Uint32Array, ratio: number): Uint32Array {
    const { groups, recent, memory } = this;
    let group = newest;
    if (recent.rows > 0) group = mergeEntries(memory.bytes, new Uint32Array(recent.starts.splice(0)), group);
    for (let older = groups.at(-1); older && older.rows < ratio * (group.length + 1); older = groups.at(-1)) {
      group = mergeEntries(memory.bytes, older.starts, group);
      groups.pop();
    }
    groups.push(new EntryList(memory, group));
    this.lists = [...groups, recent];
    return group;
  }
}
