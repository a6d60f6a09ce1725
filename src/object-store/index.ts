/** Stores the objects of a backup in a directory or an S3-compatible bucket, optionally encrypted. */

export * from './backup-key.js';
export * from './location.js';
export * from './open.js';
export type { ObjectInfo, ObjectStore } from './store.js';
