/** Indexes a stream's events by namespace, tag, type, id, parent and delivery time in a log-structured merge tree. */

export { IndexBudget } from './budget.js';
export { EventIndex } from './event-index.js';
export {
  type FileEntry,
  IndexFault,
  type IndexFolder,
  type IndexOutput,
  type IndexReader,
  type MergeJob,
  type Purge,
} from './folder.js';
export { findIndexFault } from './index-check.js';
export type { IndexObserver } from './index-options.js';
export type { IndexView } from './index-view.js';
export { FORWARDABLE, IndexNotReady, RETRIED } from './index-waits.js';
export { IndexWriter, type UnservedLog } from './index-writer.js';
export { loadRows } from './load.js';
export { mergeRuns } from './merge.js';
export { FORMS, type IndexFormat, type Span } from './posting.js';
export { type SchedulePage, type ScheduleQuery, scanSchedule, schedulePage } from './schedule-keys.js';
export { needsIndex, Search, type SearchOptions } from './search.js';
export { hasTagNamed } from './tag-names.js';
export type { UntaggedTerms } from './untagged-records.js';
