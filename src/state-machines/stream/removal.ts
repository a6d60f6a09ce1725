import { CounterSet, type LogIndex } from '../../base/index.ts';
import { type RecurringErasure, recurringRecordsOf } from './schedule/recurring.ts';

/** The two sets of a {@link Removal}. Code that handles only one of them keeps personal data. */
export interface RemovedSets {
  /** The erased events. */
  readonly counters: CounterSet;
  /** The indexes of the `recurring` records that lose their events. Later checkpoints lose them too. */
  readonly recurring: CounterSet;
}

/** The erased data that a replica must remove from its records. */
export interface Erased extends RemovedSets {
  /**
   * The index of the last erasure record. Earlier records also lose their derived data, such as aggregate snapshots.
   */
  readonly through: LogIndex;
  /**
   * Webhook errors stay if `through` is below this index, as they do on the other replicas. A backup has no
   * peers to agree with, and omits it.
   */
  readonly erasesErrorsFrom?: number | undefined;
}

/** Everything that some erasures list. */
export class Removal implements RemovedSets {
  static readonly NONE = new Removal(CounterSet.EMPTY, CounterSet.EMPTY);
  readonly counters: CounterSet;
  readonly recurring: CounterSet;

  constructor(counters: CounterSet, recurring: CounterSet) {
    this.counters = counters;
    this.recurring = recurring;
  }

  /** From erasures as they are stored. */
  static listedBy(
    erasures: readonly { readonly counters: CounterSet; readonly recurring?: RecurringErasure | undefined }[],
  ): Removal {
    return new Removal(CounterSet.union(erasures.map(({ counters }) => counters)), recurringRecordsOf(erasures));
  }

  static union(all: readonly RemovedSets[]): Removal {
    const unite = (name: keyof RemovedSets): CounterSet => CounterSet.union(all.map((each) => each[name]));
    return new Removal(unite('counters'), unite('recurring'));
  }

  get isEmpty(): boolean {
    return this.counters.size + this.recurring.size === 0;
  }

  /** Adds events, such as copies or expired ones. */
  with(counters: CounterSet): Removal {
    return new Removal(CounterSet.union([this.counters, counters]), this.recurring);
  }

  /** Applies to the records before this index. */
  before(through: LogIndex): Erased {
    return { through, counters: this.counters, recurring: this.recurring };
  }
}
