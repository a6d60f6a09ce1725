import { createECDH, createPrivateKey, hkdfSync, type KeyObject, randomBytes } from 'node:crypto';
import { invalidArgument, parseSecretFile } from '../base/index.ts';

/** Makes a leaked key recognizable to people and to secret scanners. */
const PREFIX = 'flotilla-cluster-key-';
const SECRET_BYTES = 32;
const KEY_FORM = new RegExp(`^${PREFIX}[\\w-]{43}$`);

const CURVE = 'prime256v1';
/** The order of the P-256 curve (SEC 2, section 2.4.2). */
const CURVE_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

/**
 * The secret that a cluster's nodes share. Other keys are derived from it with HKDF-SHA-256 (RFC 5869), each with a
 * separate label, so that none reveals another.
 */
export class ClusterKey {
  /** A private field, so that it cannot appear in logs or messages by accident. */
  readonly #secret: Buffer;

  private constructor(secret: Buffer) {
    this.#secret = secret;
  }

  static generate(): ClusterKey {
    return new ClusterKey(randomBytes(SECRET_BYTES));
  }

  /** Whether an option's value is a key itself, and not the path of a key file. */
  static isKey(value: string): boolean {
    return KEY_FORM.test(value.trim());
  }

  /** Reads the value of `--cluster-key`, which is a key or the path of a key file. */
  static fromOption(value: string, readFile: (path: string) => string): ClusterKey {
    if (ClusterKey.isKey(value)) return ClusterKey.parse(value);
    const expected = 'the path of a key file, or the whole key as flotilla keygen prints it, without quotes or Base64';
    return parseSecretFile(value, readFile, ClusterKey.parse, expected);
  }

  /** Parses the text of a key file. Throws INVALID_ARGUMENT, without quoting the text. */
  static parse(text: string): ClusterKey {
    const written = text.trim();
    const secret = Buffer.from(written.slice(PREFIX.length), 'base64url');
    const key = new ClusterKey(secret);
    if (secret.byteLength === SECRET_BYTES && key.text === written) return key;
    throw invalidArgument('not a valid cluster key; create one with: flotilla keygen');
  }

  /** The contents of the key file, without the trailing newline. */
  get text(): string {
    return PREFIX + this.#secret.toString('base64url');
  }

  /** The key that signs tokens. */
  get tokenKey(): Uint8Array {
    return new Uint8Array(hkdfSync('sha256', this.#secret, 'flotilla', 'tokens', SECRET_BYTES));
  }

  /** The key of the cluster's certificate authority. It uses P-256, because some TLS libraries lack Ed25519. */
  get authorityKey(): KeyObject {
    // Derive 128 extra bits to make the modulo bias negligible (FIPS 186-5, appendix A.2.1).
    const derived = Buffer.from(hkdfSync('sha256', this.#secret, 'flotilla', 'certificate authority', 48));
    const wide = BigInt(`0x${derived.toString('hex')}`);
    const scalar = Buffer.from(((wide % (CURVE_ORDER - 1n)) + 1n).toString(16).padStart(64, '0'), 'hex');
    const pair = createECDH(CURVE);
    pair.setPrivateKey(scalar);
    const point = pair.getPublicKey();
    const textOf = (part: Buffer): string => part.toString('base64url');
    const x = textOf(point.subarray(1, 33));
    const y = textOf(point.subarray(33));
    const key = { kty: 'EC', crv: 'P-256', d: textOf(scalar), x, y };
    return createPrivateKey({ key, format: 'jwk' });
  }
}
