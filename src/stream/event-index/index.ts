/** Indexes a stream's events by namespace, tag, type, id, parent and delivery time in a log-structured merge tree. */

export { isAbsent } from './absence.js';
export { IndexBudget } from './budget.js';
export { childPostings } from './children.js';
export { EventIndex, type IndexObserver } from './event-index.js';
export {
  IndexFault,
  type IndexFolder,
  type IndexOutput,
  type IndexReader,
  type MergeJob,
  type Purge,
} from './folder.js';
export { recordWithKey } from './idempotency-keys.js';
export { findIndexFault } from './index-check.js';
export type { IndexTree } from './index-tree.js';
export { loadRows } from './load.js';
export { mergeRuns } from './merge.js';
export { countNamespaces } from './namespace-counts.js';
export { copiesOf, copyOf, pageOf } from './point-lookup.js';
export { FORMS, type Span } from './posting.js';
export { type SchedulePage, type ScheduleQuery, scanSchedule, schedulePage } from './schedule-keys.js';
export { Search, type SearchOptions } from './search.js';
export { newestSnapshot } from './snapshot-keys.js';
