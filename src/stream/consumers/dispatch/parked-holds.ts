import { CounterSet, firstWhere, LIMITS } from '../../../base/index.ts';
import { type Event, parkedEventOf } from '../../../event/index.ts';
import {
  type ConsumerGroup,
  type CounterRange,
  isIn,
  mergeRanges,
  without,
} from '../../../state-machines/stream/index.ts';
import type { ScannedLog } from '../../lookup/log-scan.ts';
import { parkedCopies } from '../base/parked.ts';
import { rangeOf } from '../base/tally.ts';

/** The counters of a parked event and of its parked copy. */
interface Hold {
  readonly counter: number;
  readonly copy: number;
}

/**
 * Implements `holdOnPark`. A parked copy holds the later events of its ordering key until it is dropped or removed, or
 * its replay is settled. Holds are derived from the copies in the log, so they need no replicated state.
 */
export class ParkedHolds {
  private readonly log: ScannedLog;
  private readonly keyOf: (event: Event) => string;
  /** Each list is sorted by `counter`, and is not empty. */
  private readonly byKey = new Map<string, Hold[]>();
  private readonly copies = new Set<number>();
  private group: ConsumerGroup;
  /** The ranges that may contain further copies. While there are any, every key is held. */
  private unread: readonly CounterRange[];
  /** The last counter that `unread` has covered. */
  private readEnd: number;
  private erasedDuringRead = CounterSet.EMPTY;

  constructor(log: ScannedLog, group: ConsumerGroup, keyOf: (event: Event) => string) {
    this.log = log;
    this.group = group;
    this.keyOf = keyOf;
    this.readEnd = log.group.state.machine.lastCounter;
    const parked = group.parked > 0 ? without(rangeOf(1, this.readEnd), group.unparked) : [];
    this.unread = mergeRanges([...parked, ...group.replays]);
  }

  get keyCount(): number {
    return this.byKey.size;
  }

  get wantsRead(): boolean {
    return this.unread.length > 0 && !this.isFull;
  }

  private get isFull(): boolean {
    return this.copies.size >= LIMITS.parkedHolds;
  }

  /** Whether the event with this key and counter must wait. */
  blocks(key: string, counter: number, isReplay = false): boolean {
    if (this.wantsRead || (this.isFull && !isReplay)) return true;
    return (this.byKey.get(key)?.[0]?.counter ?? counter) < counter;
  }

  /** The counter of the first parked copy of each key, unless it is being replayed. In ascending order. */
  firstCopies(): number[] {
    return [...this.byKey.values()]
      .flatMap(([first]) => (first === undefined || isIn(this.group.replays, first.copy) ? [] : first.copy))
      .sort((left, right) => left - right);
  }

  /** Reads the copies that were parked before this object was created. */
  async read(signal: AbortSignal): Promise<void> {
    for (const range of this.unread) {
      for await (const copies of parkedCopies(this.log, this.group.name, range)) {
        for (const copy of copies)
          if (!this.erasedDuringRead.has(copy.id.counter)) this.add(parkedEventOf(copy).event, copy.id.counter);
        this.unread = without(this.unread, [[0, copies.at(-1)?.id.counter ?? 0]]);
        if (this.isFull || signal.aborted) return;
      }
      this.unread = without(this.unread, [range]);
    }
    this.erasedDuringRead = CounterSet.EMPTY;
  }

  add(event: Event, copy: number): void {
    if (this.copies.has(copy) || this.isResolved(copy)) return;
    const key = this.keyOf(event);
    const { counter } = event.id;
    const holds = this.byKey.getOrInsert(key, []);
    const place = firstWhere(holds, (hold) => hold.counter > counter);
    holds.splice(place, 0, { counter, copy });
    this.copies.add(copy);
  }

  /** Follows the consumer group's state. This method and the next two return whether a hold has ended. */
  update(group: ConsumerGroup): boolean {
    const { unparked, replays } = this.group;
    this.group = group;
    if (group.unparked === unparked && (group.replays === replays || replays.length === 0)) return false;
    // The copies may have moved, in which case their successors hold the keys.
    if (group.parked > 0 && without(group.unparked, unparked).length > 0) {
      const { lastCounter } = this.log.group.state.machine;
      this.unread = mergeRanges([...this.unread, ...rangeOf(this.readEnd + 1, lastCounter)]);
      this.readEnd = lastCounter;
    }
    return this.remove((copy) => this.isResolved(copy));
  }

  erase(counters: CounterSet): boolean {
    if (this.unread.length > 0) this.erasedDuringRead = CounterSet.union([this.erasedDuringRead, counters]);
    return this.remove((copy) => counters.has(copy));
  }

  remove(matches: (copy: number) => boolean): boolean {
    const { copies, byKey } = this;
    const { size } = copies;
    for (const copy of copies) if (matches(copy)) copies.delete(copy);
    if (copies.size === size) return false;
    for (const [key, holds] of byKey) {
      const kept = holds.filter(({ copy }) => copies.has(copy));
      if (kept.length === 0) byKey.delete(key);
      else if (kept.length < holds.length) byKey.set(key, kept);
    }
    return true;
  }

  private isResolved(copy: number): boolean {
    return isIn(this.group.unparked, copy) && !isIn(this.group.replays, copy);
  }
}
