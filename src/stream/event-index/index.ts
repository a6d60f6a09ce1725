/** Indexes a stream's events by namespace, id, parent and delivery time in a log-structured merge tree. */

export { IndexBudget } from './budget.js';
export { childPostings } from './children.js';
export { EventIndex, type IndexObserver } from './event-index.js';
export { IndexFault, type IndexFolder, type IndexOutput, type IndexReader, type MergeJob } from './folder.js';
export { findIndexFault } from './index-check.js';
export type { IndexTree } from './index-tree.js';
export { mergeRuns } from './merge.js';
export { countNamespaces } from './namespace-counts.js';
export { actorIn, copyOf, recordOf } from './point-lookup.js';
export type { Span } from './posting.js';
export { type SchedulePage, type ScheduleQuery, scanSchedule, schedulePage } from './schedule-keys.js';
export { Search, type SearchOptions } from './search.js';
export { newestSnapshot } from './snapshot-keys.js';
