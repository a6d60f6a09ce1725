export * from './ballast-file.js';
export * from './disk.js';
export * from './durable-files.js';
export * from './node-files.js';
export * from './space-guard.js';
export * from './two-slot-file.js';
