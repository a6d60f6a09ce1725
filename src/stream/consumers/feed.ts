import { advanced, counter, type LogIndex, logIndex } from '../../base/index.js';
import { type CounterRange, isIn } from '../../machine/stream/index.js';
import { compileStoredFilter, type Filter, type FilterTerms } from '../../wire/index.js';
import { type EventIndex, Search } from '../event-index/index.js';
import { inTurns, type ReadTurns } from '../read-turns.js';
import { firstOf, isOvertaken, type StreamGroup } from '../stream-group.js';
import type { GroupShare } from './group-memory.js';
import { EventCopier, type OpenEvent, weightOf } from './open-event.js';
import { Replays } from './replays.js';
import { selectedAs } from './selected.js';

export interface FeedOptions {
  readonly group: StreamGroup;
  readonly index: EventIndex;
  readonly turns: ReadTurns;
  readonly memory: GroupShare;
  readonly name: string;
  readonly filter: FilterTerms;
  /** Counter of the last event that is left out, and ranges of others behind it. */
  readonly position: number;
  readonly settled: readonly CounterRange[];
}

/** Some of a group's events. */
export interface Fed {
  /** In the order of the stream. */
  readonly events: readonly OpenEvent[];
  /** They were parked, and come again. */
  readonly replays: readonly OpenEvent[];
  /** All that concerns the group is known up to this counter. */
  readonly through: number;
  /** Events that retention took before they were read. */
  readonly skipped: number;
}

/** Reads what a consumer group is to get: everything that its filter selects and that is not settled, once. */
export class Feed {
  private readonly options: FeedOptions;
  private readonly filter: Filter;
  private readonly matching: Search;
  private readonly replays: Replays;
  private next: LogIndex | undefined;
  private through: number;

  constructor(options: FeedOptions) {
    this.options = options;
    this.filter = compileStoredFilter(options.filter);
    this.matching = new Search(options.index, this.filter.namespaces, { turns: options.turns });
    this.replays = new Replays(options, options.name);
    this.through = options.position;
  }

  /** The next ones, as far as one read goes; waits where there is nothing new. Rejects when `signal` is aborted. */
  async read(signal: AbortSignal): Promise<Fed> {
    const { group } = this.options;
    const skipped = this.skipRemoved();
    const { firstCounter } = firstOf(group);
    try {
      const { events, replays } = await this.readSome(signal);
      return { events, replays, through: this.through, skipped };
    } catch (error) {
      if (!isOvertaken(error, group, firstCounter)) throw error;
      return { events: [], replays: [], through: this.through, skipped };
    }
  }

  private async readSome(signal: AbortSignal): Promise<Pick<Fed, 'events' | 'replays'>> {
    const { group, turns, settled, memory } = this.options;
    // What comes into the log later stands behind this record: new events, and what says that parked ones come again.
    const { appliedIndex: known } = group.state;
    this.next ??= (await group.indexOfCounter(counter(this.through + 1))) ?? logIndex(known + 1);
    // Retention has overtaken the search: "not found" does not mean that the event is still to come.
    if (firstOf(group).firstCounter > this.through + 1) {
      this.next = undefined;
      return { events: [], replays: [] };
    }
    const copier = new EventCopier();
    const parked = await this.replays.next();
    const replays = parked.map(({ event, range }) => Object.assign(copier.copy(event), { copies: range }));
    if (replays.length > 0) {
      memory.changed(weightOf(replays));
      return { events: [], replays };
    }
    const from = this.next;
    await group.waitCommitted(from, signal);
    await group.state.reached(from);
    const events = await memory.reading(signal, async () => {
      const { appliedIndex, machine } = group.state;
      const end = machine.nextCounter - 1;
      const found = await this.matching.next(from, appliedIndex);
      const selecting = selectedAs((event) => copier.copy(event), found, this.filter, this.through);
      const wanted = await inTurns(turns, selecting);
      this.next = advanced(from, logIndex(found.through + 1), 'feeding a group');
      this.through = found.through === appliedIndex ? end : Math.max(this.through, wanted.at(-1)?.counter ?? 0);
      const open = wanted.filter((event) => !isIn(settled, event.counter));
      const [firstLeft] = open.splice(memory.keepable(open));
      if (firstLeft !== undefined) {
        this.through = firstLeft.counter - 1;
        this.next = undefined;
      }
      return open;
    });
    return { events, replays };
  }

  /** What retention has given up can't be read any more: the group goes on behind it. */
  private skipRemoved(): number {
    const { firstCounter, index } = firstOf(this.options.group);
    // Also where no event is skipped: the next record may be one without events.
    if (this.next !== undefined && this.next <= index) this.next = undefined;
    const skipped = Math.max(0, firstCounter - 1 - this.through);
    this.through += skipped;
    return skipped;
  }
}
