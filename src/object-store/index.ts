/** Stores the objects of a backup in a directory or an S3-compatible bucket, optionally encrypted. */

export * from './backup-key.ts';
export * from './location.ts';
export * from './open.ts';
export type { ObjectInfo, ObjectStore } from './store.ts';
