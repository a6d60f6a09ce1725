import type { TimeSlices } from '../../async/index.js';
import type { LogIndex } from '../../base/index.js';
import type { Glob, NamespaceFilter } from '../../event/index.js';
import type { LogMatches, NamespaceCount } from '../base/ports.js';
import type { Search, SearchOptions } from '../event-index/index.js';
import type { NamespaceListing } from '../lookup/namespace-list.js';

/** @deprecated Use `Stream.search` and `Stream.namespaces`. */
export interface NamespaceReads {
  matching(
    namespaces: NamespaceFilter,
    mayLookAhead?: () => boolean,
  ): { next(from: LogIndex, to: LogIndex): Promise<LogMatches>; forget(): Promise<void> };
  list(listing: { readonly glob: Glob; readonly after: string }): AsyncGenerator<NamespaceCount>;
}

interface Searchable {
  search(namespaces: NamespaceFilter, options: SearchOptions): Search;
  namespaces(listing: NamespaceListing, slices: TimeSlices): AsyncGenerator<NamespaceCount>;
}

/** Adapts a stream to the deprecated API. Its searches always return whole records. */
export function namespaceReadsOf(stream: Searchable, slices: TimeSlices): NamespaceReads {
  return {
    matching(namespaces) {
      const search = stream.search(namespaces, { slices });
      return { next: (from, to) => search.scan({ from, to }), forget: async () => search.forget() };
    },
    list: ({ glob, after }) => stream.namespaces({ namespaces: glob, after }, slices),
  };
}
