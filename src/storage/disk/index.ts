/** Defines the disk interface, with crash-safe small files, free space tracking and file descriptor limits. */

export * from './ballast-file.js';
export * from './budgeted-disk.js';
export * from './descriptors.js';
export * from './disk.js';
export { DiskMonitor } from './disk-monitor.js';
export * from './durable-files.js';
export * from './environment-failure.js';
export * from './failure-texts.js';
export { type Fence, fencedDisk } from './fenced-disk.js';
export * from './file-error.js';
export * from './guard-formats.js';
export * from './node-files.js';
export * from './pooled-handle.js';
export * from './scrubbing.js';
export * from './space-guard.js';
export * from './two-slot-file.js';
