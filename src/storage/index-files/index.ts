export { type IndexFileSettings, StoredIndexFolder } from './index-folder.js';
export { mergeInThread } from './merge-thread.js';
export { OpenFiles } from './open-files.js';
export { UncachedIndexReader } from './uncached-reader.js';
