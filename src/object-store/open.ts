import { DirectoryStore } from './directory-store.js';
import { withEncryption } from './encryption.js';
import { parseLocation } from './location.js';
import { type S3Options, S3Store } from './s3/s3-store.js';
import type { ObjectStore } from './store.js';

export interface ObjectStoreOptions extends S3Options {
  /** From `readBackupKey`. */
  readonly key?: Buffer | undefined;
}

/** Opens an `s3://` URL, a `file://` URL or a path, without any I/O. */
export function openObjectStore(location: string, options: ObjectStoreOptions = {}): ObjectStore {
  const parsed = parseLocation(location);
  const store =
    parsed.kind === 'bucket' ? new S3Store(parsed, options) : new DirectoryStore(parsed.path, options.signal);
  return withEncryption(store, options.key);
}
