import { BoundedQueue } from '../../../base/index.ts';
import type { ConsumerState } from '../base/consumer.ts';
import type { OpenEvent } from '../base/open-event.ts';
import { takeFrom } from './lanes.ts';

export interface DeclinedQueue {
  readonly by: readonly ConsumerState[];
  readonly events: BoundedQueue<OpenEvent>;
}

/**
 * Holds events that some consumers have declined because they do not recognize them, until another consumer takes them.
 * Events that the same consumers have declined share a queue, so a dispatch examines each set of consumers only once.
 */
export class DeclinedEvents {
  private readonly queues = new Map<string, DeclinedQueue>();

  add(open: OpenEvent, by: readonly ConsumerState[]): void {
    const key = String(by.map(({ id }) => id).sort((left, right) => left - right));
    const queue = this.queues.get(key) ?? { by, events: new BoundedQueue<OpenEvent>(Number.POSITIVE_INFINITY) };
    this.queues.set(key, queue);
    queue.events.push(open);
  }

  *all(): Generator<DeclinedQueue, void, void> {
    for (const [key, queue] of this.queues) {
      if (queue.events.length === 0) this.queues.delete(key);
      else yield queue;
    }
  }

  get isEmpty(): boolean {
    return this.queues.size === 0;
  }

  take(matches: (open: OpenEvent) => boolean): OpenEvent[] {
    return [...this.all()].flatMap(({ events }) => takeFrom(events, matches));
  }
}
