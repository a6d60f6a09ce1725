/** Provides file access and the worker threads for the event index. */

export { type IndexFileSettings, StoredIndexFolder } from './index-folder.ts';
export { writeInThread } from './merge-thread.ts';
export { OpenFiles } from './open-files.ts';
export { UncachedIndexReader } from './uncached-reader.ts';
