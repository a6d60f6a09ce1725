/*
 * An encrypted object is: magic (8 bytes), key id (8), salt (32), ciphertext, tag (16). HKDF-SHA-256 derives a separate
 * AES-256-GCM key and nonce from each random salt, so the number of objects per backup key is not limited. The object's
 * name is authenticated too, so one object cannot stand in for another.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { FlotillaError } from '../base/index.ts';
import type { ObjectStore } from './store.ts';

const CIPHER = 'aes-256-gcm';
const MAGIC = Buffer.from('FLOTENC1');
const KEY_ID_BYTES = 8;
const SALT_AT = MAGIC.byteLength + KEY_ID_BYTES;
const HEADER_BYTES = SALT_AT + 32;
const TAG_BYTES = 16;

/** Without a secret, objects are stored as they are, and reading an encrypted one fails with BACKUP_KEY_MISMATCH. */
export function withEncryption(store: ObjectStore, secret: Buffer | undefined): ObjectStore {
  const cipher = secret && new ObjectCipher(secret, store.url);
  return {
    url: store.url,
    put: (key, body) => store.put(key, cipher?.encrypt(key, body) ?? body),
    get: async (key) => {
      const stored = await store.get(key);
      if (stored === undefined) return undefined;
      if (cipher !== undefined) return cipher.decrypt(key, stored);
      if (!startsWith(stored, MAGIC)) return stored;
      throw mismatch(`${store.url}/${key} is encrypted; pass its key with --backup-key`);
    },
    list: (prefix) => store.list(prefix),
    folders: (prefix) => store.folders(prefix),
    delete: (key) => store.delete(key),
  };
}

class ObjectCipher {
  readonly #secret: Buffer;
  private readonly url: string;
  /** The magic and the key id. */
  private readonly label: Buffer;
  /** The top-level folders in which the key has worked. An unreadable object in one of them is corrupt. */
  private readonly matched = new Set<string>();

  constructor(secret: Buffer, url: string) {
    this.#secret = secret;
    this.url = url;
    const keyId = hkdfSync('sha256', secret, 'flotilla', 'backup key id', KEY_ID_BYTES);
    this.label = Buffer.concat([MAGIC, Buffer.from(keyId)]);
  }

  encrypt(key: string, body: Buffer): Buffer {
    const salt = randomBytes(HEADER_BYTES - SALT_AT);
    const cipher = createCipheriv(CIPHER, ...this.derive(salt)).setAAD(Buffer.from(key));
    return Buffer.concat([this.label, salt, cipher.update(body), cipher.final(), cipher.getAuthTag()]);
  }

  decrypt(key: string, stored: Buffer): Buffer {
    const [folder = ''] = key.split('/');
    const hasLabel = startsWith(stored, this.label.subarray(0, stored.byteLength));
    const body = this.authenticated(key, stored);
    if (body !== undefined && hasLabel) {
      this.matched.add(folder);
      return body;
    }
    const name = `${this.url}/${key}`;
    if (body !== undefined || hasLabel || this.matched.has(folder))
      throw new FlotillaError('DATA_LOSS', `${name} is corrupt or was altered: it fails authentication`);
    throw mismatch(
      startsWith(stored, MAGIC)
        ? `${name} is encrypted with another key; pass that key with --backup-key, or use a new URL for a new key`
        : `${name} is not encrypted; omit --backup-key, or use a new URL for an encrypted backup`,
    );
  }

  private authenticated(key: string, stored: Buffer): Buffer | undefined {
    if (stored.byteLength < HEADER_BYTES + TAG_BYTES) return undefined;
    const decipher = createDecipheriv(CIPHER, ...this.derive(stored.subarray(SALT_AT, HEADER_BYTES)));
    decipher.setAAD(Buffer.from(key)).setAuthTag(stored.subarray(-TAG_BYTES));
    const body = decipher.update(stored.subarray(HEADER_BYTES, -TAG_BYTES));
    try {
      decipher.final();
      return body;
    } catch {
      return undefined;
    }
  }

  private derive(salt: Buffer): [key: Buffer, nonce: Buffer] {
    const derived = Buffer.from(hkdfSync('sha256', this.#secret, salt, 'flotilla backup object', 32 + 12));
    return [derived.subarray(0, 32), derived.subarray(32)];
  }
}

function startsWith(bytes: Buffer, start: Buffer): boolean {
  return bytes.subarray(0, start.byteLength).equals(start);
}

function mismatch(message: string): FlotillaError {
  return new FlotillaError('BACKUP_KEY_MISMATCH', message);
}
