export { SegmentMatch } from './glob-match.js';
export { type Indexable, NamespaceIndexer, Pace } from './indexer.js';
export { JointFilters } from './joint-filter.js';
export { keysOf } from './name-filter.js';
export { type Newest, namespacesPath, SegmentNamespaces, verifyIndex, type WithIndex } from './segment-namespaces.js';
