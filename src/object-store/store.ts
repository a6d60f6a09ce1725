import { FlotillaError, invalidArgument } from '../base/index.ts';

export interface ObjectInfo {
  readonly key: string;
  /** The stored size, which includes the overhead of encryption. */
  readonly bytes: number;
  /** Whether the object is in cold storage, from which it cannot be read directly. */
  readonly isArchived?: boolean;
}

/**
 * Objects under relative keys such as `a/b/c`. A prefix is empty or ends in a slash. Every method rejects with
 * BACKUP_UNAVAILABLE if the store cannot be used.
 */
export interface ObjectStore {
  /** For messages. It holds no secret. */
  readonly url: string;
  /** Atomic, durable and unconditional. After a rejection, the object may exist or appear later. */
  put(key: string, body: Buffer): Promise<void>;
  /** Resolves to undefined if the object does not exist. */
  get(key: string): Promise<Buffer | undefined>;
  /** Lists recursively, sorted by key. The result is not a snapshot. */
  list(prefix: string): Promise<ObjectInfo[]>;
  /** The sorted names of the folders directly below a prefix. Some servers also list empty folders. */
  folders(prefix: string): Promise<string[]>;
  /** Does nothing if the object does not exist. */
  delete(key: string): Promise<void>;
}

/** Listings skip all other names, such as temporary files and folder markers. */
export function isKey(key: string): boolean {
  return key.split('/').every((segment) => /^[\w=-][\w.=-]*$/.test(segment));
}

/** Keys are also read from stored objects, and must not lead out of the store. */
export function checkedKey(key: string): string {
  if (isKey(key)) return key;
  throw invalidArgument(`key: ${JSON.stringify(key)} is not a valid name for a backup object`);
}

export function checkedPrefix(prefix: string): string {
  return prefix === '' ? '' : `${checkedKey(prefix.replace(/\/$/, ''))}/`;
}

export function sortedByKey(objects: ObjectInfo[]): ObjectInfo[] {
  return objects.sort((left, right) => (left.key < right.key ? -1 : 1));
}

export function unavailable(message: string, cause?: unknown): FlotillaError {
  return new FlotillaError('BACKUP_UNAVAILABLE', message, { cause });
}
