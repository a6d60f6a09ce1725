/** Indexes a stream's events by namespace, tag, type, id, parent and delivery time in a log-structured merge tree. */

export { PeerIndexes } from './copy/peer-indexes.js';
export { EventIndex } from './event-index.js';
export { compareKeys, keyOf } from './keys/keys.js';
export { FORMS, type Span } from './keys/posting.js';
export { type SchedulePage, type ScheduleQuery, scanSchedule, schedulePage } from './keys/schedule-keys.js';
export { hasTagNamed } from './keys/tag-names.js';
export { eventsAt } from './links/events-at.js';
export { decodeLinks, encodeLinks, type Links, withAdded } from './links/links.js';
export type { IndexView } from './query/index-view.js';
export { loadRows } from './query/load.js';
export { type CopiedMatches, needsIndex, Search, type SearchOptions } from './query/search.js';
export type { UntaggedTerms } from './query/untagged-records.js';
export { IndexBudget } from './tree/budget.js';
export { flushTable } from './tree/flush.js';
export {
  type FileEntry,
  type FlushJob,
  IndexFault,
  type IndexFolder,
  type IndexOutput,
  type IndexReader,
  type MergeJob,
  type Purge,
} from './tree/folder.js';
export { findIndexFault } from './tree/index-check.js';
export { mergeRuns } from './tree/merge.js';
export type { IndexObserver } from './upkeep/index-options.js';
export { lacksIndex } from './upkeep/index-state.js';
export { FORWARDABLE, IndexNotReady, RETRIED } from './upkeep/index-waits.js';
export { IndexWriter, type UnservedLog } from './upkeep/index-writer.js';
