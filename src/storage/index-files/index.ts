/** Provides file access and the worker threads for the event index. */

export { type IndexFileSettings, StoredIndexFolder } from './index-folder.js';
export { writeInThread } from './merge-thread.js';
export { OpenFiles } from './open-files.js';
export { UncachedIndexReader } from './uncached-reader.js';
