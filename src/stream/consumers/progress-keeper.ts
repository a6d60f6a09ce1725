import { BoundedQueue, type Term } from '../../base/index.js';
import type { Proposed } from '../../machine/index.js';
import {
  type AttemptReport,
  type ConsumerGroup,
  type CounterRange,
  encodeProgress,
  type FailedEvent,
  joined,
  type Progress,
} from '../../machine/stream/index.js';
import type { SubmittedBatch } from '../ports.js';
import type { OpenEvent, Place } from './open-event.js';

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
  /** Of all events that are not settled, and of some that are, in the order of the stream. */
  private readonly places = new BoundedQueue<Place>(Number.POSITIVE_INFINITY);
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
    for (const { place } of events) if (place !== undefined) this.places.push(place);
    this.openCount += events.length;
    this.known = through;
    this.skipped += skipped;
  }

  /** Resolves when it is committed. Rejects where the group is led elsewhere now, or was set back. */
  note(changes: Changes): Promise<void> {
    return new Promise((resolve, reject) => {
      this.waiting.push({ ...changes, resolve, reject });
      void this.write();
    });
  }

  /** The same, in one entry with a batch. */
  async noteWith(changes: Changes, batch: SubmittedBatch): Promise<Proposed> {
    // Its events still count as open: what is written meanwhile must not go past them.
    this.batches++;
    try {
      const place = await this.append(this.encoded([changes], 0, 0), batch);
      this.mark(changes.settled, true);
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
      for (const { settled } of written) this.mark(settled, true);
      const { position } = this;
      try {
        await this.append(this.encoded(written, position, skipped));
        this.committed = position;
        this.forgetSettled();
        for (const { resolve } of written) resolve();
      } catch (error) {
        // Nothing of it is in the log: what is written next must not go past these events.
        for (const { settled } of written) this.mark(settled, false);
        this.skipped += skipped;
        for (const { reject } of written) reject(error);
      }
    }
    this.isWriting = false;
  }

  /** Everything up to this counter is settled. */
  private get position(): number {
    let at = 0;
    while (this.places.at(at)?.isSettled === true) at++;
    return (this.places.at(at)?.first ?? this.known + 1) - 1;
  }

  /** Nothing is on its way into the log. */
  private forgetSettled(): void {
    while (this.places.peek()?.isSettled === true) this.places.shift();
    // One that stays open for long does not keep all others behind it.
    if (this.places.length <= 2 * this.openCount) return;
    for (const place of this.places.drain()) if (!place.isSettled) this.places.push(place);
  }

  private mark(events: readonly OpenEvent[], isSettled: boolean): void {
    for (const { place } of events) if (place !== undefined) place.isSettled = isSettled;
    this.openCount += isSettled ? -events.length : events.length;
  }

  private encoded(changes: readonly Changes[], position: number, skipped: number): Progress {
    const { name, generation } = this.group;
    const settled: CounterRange[] = [];
    const replayed: CounterRange[] = [];
    const failed: FailedEvent[] = [];
    const reports = changes.flatMap(({ report }) => report ?? []);
    let acknowledged = 0;
    let parked = 0;
    for (const each of changes) {
      for (const open of each.settled) {
        if (open.place === undefined) replayed.push(open.range);
        // What lies below the position is known to be settled.
        else if (open.counter > position) settled.push(open.range);
      }
      failed.push(...each.failed);
      acknowledged += each.acknowledged;
      parked += each.parked;
    }
    const payload = encodeProgress({
      group: name,
      generation,
      position,
      settled: joined(settled),
      ...(replayed.length === 0 ? {} : { replayed }),
      failed,
      acknowledged,
      parked,
      skipped,
      ...(reports.length === 0 ? {} : { reports }),
    });
    return { term: this.term, group: name, generation, payload };
  }
}
