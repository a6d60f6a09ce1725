import { runSliced, type TimeSlices } from '../../async/index.ts';
import { LIMITS, logIndex, type Work } from '../../base/index.ts';
import { batchesOf } from '../../codecs/index.ts';
import type { NamespaceFilter } from '../../event/index.ts';
import type { LogMatches, NamespaceCount } from '../base/ports.ts';
import { type EventIndex, Search, type Span } from '../event-index/index.ts';
import { type TallyOptions, TallyWindow } from './namespace-tally.ts';

/** Reading this much of the log costs about as much as skipping one name. */
const BYTES_PER_NAME = 1024;
const EVENTS_AT_ONCE = 16;

/** The filter that matches exactly these names. */
export function onlyNames(names: ReadonlySet<string>): NamespaceFilter {
  return { prefixes: [''], names: [...names], matches: (name) => names.has(name) };
}

/** The first names of a listing. More follow unless it is whole. */
export interface SearchedNamespaces {
  readonly rows: readonly NamespaceCount[];
  readonly isWhole: boolean;
}

/**
 * Counts the namespaces of a filter through its events, for a listing that skips most names. The listing cannot know
 * which way is shorter, so it lets this search spend as much as it has spent on skipped names.
 */
export class NamespaceSearch {
  private readonly index: EventIndex;
  private readonly erasureIndex: number;
  private readonly search: Search;
  private readonly slices: TimeSlices;
  private readonly window: TallyWindow;
  private rest: Span;
  /** In skipped names. Counting an event costs less than one. */
  private spent = 0;

  constructor(index: EventIndex, span: Span, options: TallyOptions & { readonly slices: TimeSlices }) {
    const { namespaces, slices } = options;
    this.index = index;
    this.erasureIndex = index.log.state.machine.erasureIndex;
    this.search = new Search(index, { namespaces }, { limit: LIMITS.skippedNamespaces, slices });
    this.window = new TallyWindow(options);
    this.rest = span;
    this.slices = slices;
  }

  /** False if an erasure may have removed events that the search has counted. */
  get isCurrent(): boolean {
    return this.erasureIndex === this.index.log.state.machine.erasureIndex;
  }

  /** Returns undefined once the search has cost `budget` in total. It can then be continued. */
  async within(budget: number): Promise<SearchedNamespaces | undefined> {
    const { search, slices, window } = this;
    while (this.rest.from <= this.rest.to) {
      if (this.spent >= budget) return undefined;
      const { from, to } = this.rest;
      const found = await search.next(logIndex(from), logIndex(to));
      await runSliced(slices, this.counting(found));
      this.rest = { from: found.through + 1, to };
    }
    return { rows: await runSliced(slices, window.ascending()), isWhole: window.isWhole };
  }

  private *counting(found: LogMatches): Work<void> {
    const { window } = this;
    if (found.kind === 'events') {
      this.spent += found.events.length / 2;
      for (const [at, { namespace, id }] of found.events.entries()) {
        window.tallyOf(namespace)?.add(id);
        if (at % EVENTS_AT_ONCE === 0) yield;
      }
      return;
    }
    for (const record of found.records) {
      this.spent += 1 + record.eventCount / 2 + record.bytes.byteLength / BYTES_PER_NAME;
      if (record.kind === 'events') for (const batch of batchesOf(record)) yield* window.counting(batch);
      yield;
    }
  }
}
