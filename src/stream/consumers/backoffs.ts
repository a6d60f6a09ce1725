import type { Clock, Timer } from '../../raft-group/index.js';
import type { OpenEvent } from './open-event.js';

/** The events in the state `backoff`, and their timers. */
export class Backoffs {
  private readonly clock: Clock;
  private readonly onDue: (open: OpenEvent) => void;
  private readonly timers = new Map<OpenEvent, Timer>();

  constructor(clock: Clock, onDue: (open: OpenEvent) => void) {
    this.clock = clock;
    this.onDue = onDue;
  }

  get size(): number {
    return this.timers.size;
  }

  all(): OpenEvent[] {
    return [...this.timers.keys()];
  }

  add(open: OpenEvent, delayMs: number): void {
    open.moveTo('backoff');
    const timer = this.clock.after(delayMs, () => {
      this.timers.delete(open);
      this.onDue(open);
    });
    this.timers.set(open, timer);
  }

  /** Removes the matching events. The caller must move them to another state. */
  take(matches: (open: OpenEvent) => boolean): OpenEvent[] {
    const taken = this.all().filter(matches);
    for (const open of taken) {
      this.timers.get(open)?.cancel();
      this.timers.delete(open);
    }
    return taken;
  }

  stop(): void {
    for (const timer of this.timers.values()) timer.cancel();
  }
}
