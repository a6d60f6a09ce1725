import { LRUCache } from 'lru-cache';
import { memoryOf } from './copied-event.ts';
import type { History } from './history.ts';

/** The approximate memory used by a cache entry, excluding its key and events. */
const ENTRY_OVERHEAD_BYTES = 800;

/**
 * After another writer's events were found, commands read before they append, until this many reads in a row have found
 * no new events.
 */
const QUIET_USES = 3;

export interface CachedHistory {
  readonly history: History;
  readonly eventBytes: number;
  /** While this is above 0, a command reads the aggregate before it appends, which costs less than a conflict. */
  readonly readsFirst: number;
}

/** The events of recently used aggregates. The least recently used ones are evicted first. */
export class HistoryCache {
  readonly limitBytes: number;
  private readonly entries: LRUCache<string, CachedHistory>;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
    this.entries = new LRUCache({
      maxSize: Math.max(1, limitBytes),
      sizeCalculation: ({ eventBytes }, key) => ENTRY_OVERHEAD_BYTES + 2 * key.length + eventBytes,
    });
  }

  get(key: string): CachedHistory | undefined {
    return this.entries.peek(key);
  }

  /**
   * Stores a history and marks it as recently used. `found` says whether the read that produced it had new events,
   * which other writers must have appended. It is undefined if there was no read.
   */
  put(key: string, history: History, found?: 'nothing' | 'events'): void {
    const earlier = this.entries.peek(key);
    const isComparable = earlier !== undefined && earlier.history.erasureGeneration === history.erasureGeneration;
    // A concurrent call has stored a newer history.
    if (isComparable && earlier.history.endId > history.endId) return;
    const known = earlier?.history.events ?? [];
    const isExtension = known.length > 0 && history.events[known.length - 1] === known.at(-1);
    const eventBytes = isExtension
      ? (earlier?.eventBytes ?? 0) + memoryOf(history.events.slice(known.length))
      : memoryOf(history.events);
    const pending = Math.max(0, (earlier?.readsFirst ?? 0) - Number(found === 'nothing'));
    this.entries.set(key, { history, eventBytes, readsFirst: found === 'events' ? QUIET_USES : pending });
  }

  delete(key: string): void {
    this.entries.delete(key);
  }
}
