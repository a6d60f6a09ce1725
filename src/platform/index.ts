/** Hides the quirks of Linux, macOS, Windows and V8: fsync, locks, links, limits, free space, signals and garbage. */

export * from './allocator.ts';
export * from './descriptors.ts';
export * from './files.ts';
export * from './fsync.ts';
export * from './garbage.ts';
export * from './kernel-lock.ts';
export * from './page-cache.ts';
export * from './processes.ts';
export * from './system.ts';
export * from './threads.ts';
export * from './v8-flags.ts';
