import { runSliced, type TimeSlices } from '../../async/index.js';
import { LIMITS, logIndex, type Work } from '../../base/index.js';
import { batchesOf, openingStoredBatch } from '../../codecs/index.js';
import type { NamespaceFilter } from '../../event/index.js';
import type { LogMatches } from '../base/ports.js';
import { type EventIndex, Search, type Span } from '../event-index/index.js';

/** Reading this much of the log costs about as much as skipping one name. */
const BYTES_PER_NAME = 1024;
const NAME_OVERHEAD_BYTES = 128;
const NAMES_AT_ONCE = 16;

/** The filter that matches exactly these names. */
export function onlyNames(names: ReadonlySet<string>): NamespaceFilter {
  return { prefixes: [''], names: [...names], matches: (name) => names.has(name) };
}

/**
 * Finds the namespaces of a filter through its events, for a listing that skips most names. The listing cannot know
 * which way is shorter, so it lets this search spend as much as it has spent on skipped names.
 */
export class NamespaceSearch {
  private readonly search: Search;
  private readonly namespaces: NamespaceFilter;
  private readonly slices: TimeSlices;
  private readonly names = new Set<string>();
  private rest: Span;
  private bytes = 0;
  /** In skipped names. Finding an event costs about as much as one. */
  private spent = 0;

  constructor(index: EventIndex, namespaces: NamespaceFilter, span: Span, slices: TimeSlices) {
    this.search = new Search(index, { namespaces }, { backwards: true, limit: LIMITS.skippedNamespaces, slices });
    this.namespaces = namespaces;
    this.rest = span;
    this.slices = slices;
  }

  /** Returns all matching names, unless they exceed the memory limit or cost more than `budget` in total. */
  async within(budget: number): Promise<NamespaceFilter | undefined> {
    while (this.rest.from <= this.rest.to) {
      if (this.spent >= budget || this.bytes > LIMITS.talliedNamespaceBytes) return undefined;
      const { from, to } = this.rest;
      const found = await this.search.next(logIndex(from), logIndex(to));
      await runSliced(this.slices, this.collecting(found));
      this.rest = { from, to: found.through - 1 };
    }
    return onlyNames(this.names);
  }

  private *collecting(found: LogMatches): Work<void> {
    if (found.kind === 'events') return yield* this.adding(found.events.map(({ namespace }) => namespace));
    for (const record of found.records) {
      this.spent += 1 + record.bytes.byteLength / BYTES_PER_NAME;
      if (record.kind !== 'events') continue;
      for (const batch of batchesOf(record))
        if (batch.header.count > 0) yield* this.adding((yield* openingStoredBatch(batch)).namespaces);
    }
  }

  private *adding(names: readonly string[]): Work<void> {
    for (const [at, name] of names.entries()) {
      this.spent++;
      if (!this.names.has(name) && this.namespaces.matches(name)) {
        this.names.add(name);
        this.bytes += NAME_OVERHEAD_BYTES + 2 * name.length;
      }
      if (at % NAMES_AT_ONCE === NAMES_AT_ONCE - 1) yield;
    }
    yield;
  }
}
