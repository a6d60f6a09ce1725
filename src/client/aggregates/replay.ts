import type { Event } from '../read/event.ts';
import { memoryOf } from './copied-event.ts';
import { detached, ReplayedEvent, type StoredSnapshot } from './history.ts';
import type { Fold } from './model.ts';
import type { Counted } from './snapshots.ts';

/** Folds an aggregate's events as they arrive, and keeps them for its history while they fit in `keepBytes`. */
export class Replay<State> implements Counted<State> {
  state: State;
  count = 0;
  lastCounter = 0;
  snapshot: StoredSnapshot | undefined;
  readonly kept: Event[] = [];
  readonly fold: Fold<State>;
  /** Whether the kept events must be copied, because they will outlive their messages. */
  private readonly detaches: boolean;
  private freeBytes: number;

  constructor(fold: Fold<State>, keepBytes: number, detaches: boolean) {
    this.state = fold.begin();
    this.fold = fold;
    this.detaches = detaches;
    this.freeBytes = keepBytes;
  }

  get hasKeptAll(): boolean {
    return this.freeBytes > 0;
  }

  /** Must be called before the first event. */
  restore({ state, count }: Counted<State>, snapshot: StoredSnapshot): void {
    this.state = state;
    this.count = count;
    this.lastCounter = snapshot.lastCounter;
    this.snapshot = snapshot;
  }

  /** Replaces the kept events with a snapshot of all of them, from which further states are cheap to derive. */
  summarize(snapshot: StoredSnapshot): void {
    this.snapshot = snapshot;
    this.kept.length = 0;
  }

  apply(events: readonly Event[]): void {
    if (this.freeBytes > 0 && this.freeBytes < Number.POSITIVE_INFINITY) this.freeBytes -= memoryOf(events);
    const keeps = this.freeBytes > 0;
    this.count += events.length;
    this.lastCounter = events.at(-1)?.counter ?? this.lastCounter;
    for (const event of events) {
      if (keeps) this.kept.push(this.detaches ? detached(event) : event);
      this.state = this.fold.apply(this.state, keeps ? new ReplayedEvent(event) : event);
    }
  }
}
