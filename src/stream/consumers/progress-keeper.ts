import type { Term } from '../../base/index.js';
import type { Proposed } from '../../machine/index.js';
import {
  type AttemptReport,
  type ConsumerGroup,
  type CounterRange,
  encodeProgress,
  type FailedEvent,
  joined,
  type Progress,
  without,
} from '../../machine/stream/index.js';
import type { SubmittedBatch } from '../ports.js';
import type { OpenEvent } from './open-event.js';

/** Appends progress, with a batch or without one. */
export type AppendProgress = (progress: Progress, batch?: SubmittedBatch) => Promise<Proposed>;

/** What has happened to events that were delivered. */
interface Changes {
  readonly settled: readonly OpenEvent[];
  readonly failed: readonly FailedEvent[];
  readonly acknowledged: number;
  readonly parked: number;
  readonly report?: AttemptReport | undefined;
}

/** One that waits for its place in the log. */
interface Waiting extends Changes {
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * Writes down how far a group has come. What arrives while one entry is under way goes into the next, however much it
 * is: a busy group costs a few entries a second.
 */
export class ProgressKeeper {
  private readonly group: Pick<ConsumerGroup, 'name' | 'generation'>;
  private readonly term: Term;
  private readonly append: AppendProgress;
  /** What was read and is not settled, nor about to be: ascending, and apart. */
  private open: CounterRange[] = [];
  /** So many events are not settled, those that were parked and came again included. */
  openCount = 0;
  /** Everything that concerns the group is known up to this counter. */
  private known: number;
  /** The last position that was committed from here. */
  private committed: number;
  private skipped = 0;
  private waiting: Waiting[] = [];
  private isWriting = false;
  /** Entries with a batch that are on their way into the log. */
  private batches = 0;

  constructor(group: ConsumerGroup, term: Term, append: AppendProgress) {
    this.group = group;
    this.term = term;
    this.append = append;
    this.known = group.position;
    this.committed = group.position;
  }

  /** Whether something is on its way into the log. */
  get isBusy(): boolean {
    return this.isWriting || this.batches > 0;
  }

  /** Whether the group has passed events that do not concern it, and no answer of a member is to come that says so. */
  get isAheadOfLog(): boolean {
    return this.openCount === 0 && this.known > this.committed;
  }

  /** The group has read on. */
  read(events: readonly OpenEvent[], through: number, skipped: number): void {
    // They lie behind all others, of which there may be thousands.
    this.open.push(...joined([...this.open.splice(-1), ...rangesOf(events)]));
    this.openCount += events.length;
    this.known = through;
    this.skipped += skipped;
  }

  /** Resolves when it is committed. Rejects where the group is led elsewhere now, or was set back. */
  note(changes: Changes): Promise<void> {
    return new Promise((resolve, reject) => {
      this.waiting.push({ resolve, reject, ...changes });
      void this.write();
    });
  }

  /** The same, in one entry with a batch. */
  async noteWith(changes: Changes, batch: SubmittedBatch): Promise<Proposed> {
    // Its events still count as open: what is written meanwhile must not go past them.
    this.batches++;
    try {
      const settled = rangesOf(changes.settled);
      const place = await this.append(this.encoded([changes], settled, 0, 0), batch);
      this.closed(settled, changes.settled.length);
      return place;
    } finally {
      this.batches--;
    }
  }

  /** Never rejects. */
  private async write(): Promise<void> {
    if (this.isWriting) return;
    this.isWriting = true;
    while (this.waiting.length > 0) {
      const written = this.waiting.splice(0);
      const { skipped } = this;
      this.skipped = 0;
      const settled = joined(written.flatMap((each) => rangesOf(each.settled)));
      const count = written.reduce((sum, each) => sum + each.settled.length, 0);
      this.closed(settled, count);
      const { position } = this;
      try {
        await this.append(this.encoded(written, settled, position, skipped));
        this.committed = position;
        for (const { resolve } of written) resolve();
      } catch (error) {
        // Nothing of it is in the log: what is written next must not go past these events.
        this.open = joined([...this.open, ...settled]);
        this.openCount += count;
        this.skipped += skipped;
        for (const { reject } of written) reject(error);
      }
    }
    this.isWriting = false;
  }

  /** Everything up to this counter is settled. */
  private get position(): number {
    return (this.open[0]?.[0] ?? this.known + 1) - 1;
  }

  private closed(ranges: readonly CounterRange[], count: number): void {
    this.open = [...without(this.open, ranges)];
    this.openCount -= count;
  }

  private encoded(changes: readonly Changes[], settled: CounterRange[], position: number, skipped: number): Progress {
    const { name, generation } = this.group;
    const replayed: CounterRange[] = [];
    for (const each of changes) for (const { copies } of each.settled) if (copies !== undefined) replayed.push(copies);
    const reports = changes.flatMap(({ report }) => report ?? []);
    const payload = encodeProgress({
      group: name,
      generation,
      position,
      // What lies below the position is known to be settled.
      settled: settled.filter(([, last]) => last > position),
      ...(replayed.length === 0 ? {} : { replayed }),
      failed: changes.flatMap(({ failed }) => failed),
      acknowledged: changes.reduce((sum, { acknowledged }) => sum + acknowledged, 0),
      parked: changes.reduce((sum, { parked }) => sum + parked, 0),
      skipped,
      ...(reports.length === 0 ? {} : { reports }),
    });
    return { term: this.term, group: name, generation, payload };
  }
}

/** What is settled with these events, ascending and apart. Those that were parked and came again have no part in it. */
function rangesOf(events: readonly OpenEvent[]): CounterRange[] {
  const ranges: [number, number][] = [];
  for (const { first, counter, copies } of events) {
    if (copies !== undefined) continue;
    const before = ranges.at(-1);
    if (before?.[1] === first - 1) before[1] = counter;
    else ranges.push([first, counter]);
  }
  return joined(ranges);
}
