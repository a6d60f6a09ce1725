/** Hides the quirks of Linux, macOS, Windows and V8: fsync, locks, links, limits, free space, signals and garbage. */

export * from './allocator.js';
export * from './descriptors.js';
export * from './files.js';
export * from './fsync.js';
export * from './garbage.js';
export * from './kernel-lock.js';
export * from './page-cache.js';
export * from './processes.js';
export * from './system.js';
export * from './threads.js';
export * from './v8-flags.js';
