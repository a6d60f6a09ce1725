/** Provides file access and the merge thread for the event index. */

export { type IndexFileSettings, StoredIndexFolder } from './index-folder.js';
export { mergeInThread } from './merge-thread.js';
export { OpenFiles } from './open-files.js';
export { UncachedIndexReader } from './uncached-reader.js';
