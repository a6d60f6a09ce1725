/** Hides the differences between Linux, macOS and Windows: fsync, locks, links, limits, free space and signals. */

export * from './descriptors.js';
export * from './files.js';
export * from './fsync.js';
export * from './kernel-lock.js';
export * from './page-cache.js';
export * from './processes.js';
export * from './system.js';
export * from './threads.js';
