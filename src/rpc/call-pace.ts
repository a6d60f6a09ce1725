import { BoundedQueue, LIMITS } from '../base/index.js';

/** Calls that begin and end, and their messages, may take so long in each turn of the event loop. */
const TURN_MS = 5;

/**
 * Lets calls begin, go on and end, and no more of them in one turn of the event loop than there is time for: one packet
 * may begin hundreds or bring as many messages, and one connection that breaks may end thousands. What consensus and
 * other callers wait for comes in between. Those of one connection keep their order; connections take turns, so that
 * none keeps others waiting.
 */
export class CallPace {
  /** By connection; the one whose turn it is comes first. */
  private readonly waiting = new Map<object, BoundedQueue<() => void>>();
  /** When the first one went on in this turn; undefined where none has yet. */
  private turnSinceMs: number | undefined;

  /** At once where there is time, and nothing that came before still waits. */
  run(connection: object, step: () => void): void {
    if (this.waiting.size === 0 && this.hasTime()) {
      step();
      return;
    }
    this.enqueue(connection, step);
  }

  /** Never at once: for a step that only sets work going, of which thousands would seem to take no time. */
  enqueue(connection: object, step: () => void): void {
    const queue = this.waiting.get(connection) ?? new BoundedQueue(LIMITS.waitingCalls);
    this.waiting.set(connection, queue);
    if (queue.push(step)) setImmediate(this.next);
    else step();
  }

  /**
   * Undefined where there is time for the next message of a call, else a promise of its turn. It does not queue behind
   * others while there is time: messages that are taken in together share an entry of the log.
   */
  turnOf(connection: object): Promise<void> | undefined {
    return this.hasTime() ? undefined : new Promise((resolve) => this.enqueue(connection, resolve));
  }

  /** One of these runs for each that waits, with the promises that it sets going. */
  private readonly next = (): void => {
    if (!this.hasTime()) {
      setImmediate(this.next);
      return;
    }
    for (const [connection, queue] of this.waiting) {
      this.waiting.delete(connection);
      const step = queue.shift();
      if (queue.length > 0) this.waiting.set(connection, queue);
      step?.();
      return;
    }
  };

  private hasTime(): boolean {
    const nowMs = performance.now();
    if (this.turnSinceMs === undefined) {
      this.turnSinceMs = nowMs;
      // Runs before those that wait, of the next turn.
      setImmediate(() => {
        this.turnSinceMs = undefined;
      });
    }
    return nowMs - this.turnSinceMs < TURN_MS;
  }
}
