import { CounterSet } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { Event, Query } from '../../event/index.ts';
import { decodeLinks, withAdded } from '../event-index/index.ts';

/** Collects the events to which the tags of one query were added. */
export class SelectedTags {
  isEmpty = true;
  private readonly events = new Map<string, CounterSet[]>();

  constructor({ items = [] }: Query) {
    for (const { tags } of items) for (const tag of tags) this.events.set(tag, []);
  }

  get areNeeded(): boolean {
    return this.events.size > 0;
  }

  /** Accepts any records, in any order. */
  add({ kind, payload }: LogRecord): void {
    if (kind !== 'tag-links') return;
    const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
    const candidates = [...this.events].filter(([tag]) => bytes.includes(tag));
    const links = candidates.length === 0 ? [] : [...decodeLinks(payload)];
    for (const [tag, sets] of candidates) {
      const counters = links.filter(([, tags]) => tags.includes(tag)).map(([counter]) => counter);
      if (counters.length === 0) continue;
      sets.push(CounterSet.of(counters));
      this.isEmpty = false;
    }
  }

  /** Returns the event as the query must see it. */
  applyTo(event: Event): Event {
    if (this.isEmpty) return event;
    const added: string[] = [];
    for (const [tag, sets] of this.events) {
      if (sets.length > 1) sets.push(CounterSet.union(sets.splice(0)));
      if (sets[0]?.has(event.id.counter)) added.push(tag);
    }
    return added.length === 0 ? event : withAdded({ ...event }, added);
  }
}
