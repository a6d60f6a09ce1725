/** Defines the disk interface, with crash-safe small files, free space tracking and file descriptor limits. */

export * from './ballast-file.ts';
export * from './budgeted-disk.ts';
export * from './descriptors.ts';
export * from './disk.ts';
export { DiskMonitor } from './disk-monitor.ts';
export * from './durable-files.ts';
export * from './environment-failure.ts';
export * from './failure-texts.ts';
export { type Fence, fencedDisk } from './fenced-disk.ts';
export * from './file-error.ts';
export * from './guard-formats.ts';
export * from './node-files.ts';
export * from './pooled-handle.ts';
export * from './scrubbing.ts';
export * from './space-guard.ts';
export * from './two-slot-file.ts';
