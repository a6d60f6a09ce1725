import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';

const ALGORITHM = 'aes-256-gcm';
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** Encrypts page cursors whose positions the caller must not learn. */
export class CursorCipher {
  readonly #newest: Uint8Array;
  readonly #all: readonly Uint8Array[];

  /** Seals with the first secret and opens with any. Without one, only this object can open its cursors. */
  constructor(first: Uint8Array = randomBytes(KEY_BYTES), ...others: readonly Uint8Array[]) {
    this.#newest = keyOf(first);
    this.#all = [this.#newest, ...others.map(keyOf)];
  }

  /** The result opens only with the same `context`. It reveals the length of `text`. */
  seal(text: string, context: string): string {
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(ALGORITHM, this.#newest, nonce).setAAD(Buffer.from(context));
    return Buffer.concat([nonce, cipher.update(text), cipher.final(), cipher.getAuthTag()]).toString('base64url');
  }

  /** Returns undefined if the cursor was not sealed with one of the secrets and this context. */
  open(cursor: string, context: string): string | undefined {
    const bytes = Buffer.from(cursor, 'base64url');
    if (bytes.length < NONCE_BYTES + TAG_BYTES) return undefined;
    for (const key of this.#all) {
      const cipher = createDecipheriv(ALGORITHM, key, bytes.subarray(0, NONCE_BYTES));
      cipher.setAAD(Buffer.from(context)).setAuthTag(bytes.subarray(-TAG_BYTES));
      try {
        return Buffer.concat([cipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), cipher.final()]).toString();
      } catch {
        // During a rotation of the cluster key, another key may match.
      }
    }
    return undefined;
  }
}

function keyOf(secret: Uint8Array): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', secret, 'flotilla', 'cursors', KEY_BYTES));
}
