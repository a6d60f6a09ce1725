import { LIMITS } from '../../base/index.js';
import { type OpenEvent, weightOf } from './open-event.js';

/** What all consumer groups of a node hold of events that are not settled. */
export class GroupMemory {
  bytes = 0;
  private readonly waiting = new Set<() => void>();

  changed(bytes: number): void {
    this.bytes += bytes;
    if (bytes < 0) for (const goOn of this.waiting) goOn();
  }

  /** Resolves when some of it is free again, which others that wait may take first, or `signal` is aborted. */
  freed(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const goOn = (): void => {
        this.waiting.delete(goOn);
        signal.removeEventListener('abort', goOn);
        resolve();
      };
      this.waiting.add(goOn);
      signal.addEventListener('abort', goOn);
    });
  }
}

/** One group's part of it. */
export class GroupShare {
  private readonly memory: GroupMemory;
  private held = 0;
  private isClosed = false;

  constructor(memory: GroupMemory) {
    this.memory = memory;
  }

  get bytes(): number {
    return this.held;
  }

  /**
   * Runs one read when there is memory for it, and holds what it returns. Where all groups hold too much, those that
   * have some wait; one that has none goes on until it is twice as much: a few slow groups keep no others out.
   */
  async reading(signal: AbortSignal, read: () => Promise<readonly OpenEvent[]>): Promise<readonly OpenEvent[]> {
    while (this.mustWait && !signal.aborted) await this.memory.freed(signal);
    let bytes: number = LIMITS.readChunkBytes;
    this.changed(bytes);
    try {
      const events = await read();
      bytes -= weightOf(events);
      return events;
    } finally {
      this.changed(-bytes);
    }
  }

  /** How many of the events of one read it may keep, at least one: few, where groups hold much already. */
  keepable(events: readonly OpenEvent[]): number {
    let left = this.memory.bytes < LIMITS.groupsBytes ? LIMITS.groupBytes / 2 : LIMITS.readResponseBytes;
    let count = 0;
    for (const { weight } of events) {
      if (left <= 0) break;
      left -= weight;
      count++;
    }
    return count;
  }

  private get mustWait(): boolean {
    return this.memory.bytes >= (this.held > 0 ? LIMITS.groupsBytes : 2 * LIMITS.groupsBytes);
  }

  changed(bytes: number): void {
    if (this.isClosed) return;
    this.held += bytes;
    this.memory.changed(bytes);
  }

  /** The group runs here no more: all that it had is free, whatever still comes. */
  close(): void {
    this.changed(-this.held);
    this.isClosed = true;
  }
}
