import { DirectoryStore } from './directory-store.ts';
import { withEncryption } from './encryption.ts';
import { parseLocation } from './location.ts';
import { type S3Options, S3Store } from './s3/s3-store.ts';
import type { ObjectStore } from './store.ts';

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
