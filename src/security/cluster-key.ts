import { createECDH, createPrivateKey, hkdfSync, type KeyObject, randomBytes } from 'node:crypto';
import { invalidArgument } from '../base/index.js';

/** Tells what the secret is to whoever finds it, also to programs that look for secrets in the wrong places. */
const PREFIX = 'flotilla-cluster-key-';
const SECRET_BYTES = 32;

const CURVE = 'prime256v1';
/** The order of the group of P-256: SEC 2, section 2.4.2. */
const CURVE_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

/**
 * The secret that the nodes of a cluster share. Others come from it by HKDF-SHA-256 (RFC 5869), each under a label of
 * its own, so that none tells of another.
 */
export class ClusterKey {
  /** No log and no message can show it by accident. */
  readonly #secret: Buffer;

  private constructor(secret: Buffer) {
    this.#secret = secret;
  }

  static generate(): ClusterKey {
    return new ClusterKey(randomBytes(SECRET_BYTES));
  }

  /** Takes the text of a key file. Throws INVALID_ARGUMENT, which never repeats it. */
  static parse(text: string): ClusterKey {
    const written = text.trim();
    const secret = Buffer.from(written.slice(PREFIX.length), 'base64url');
    const key = new ClusterKey(secret);
    if (secret.byteLength === SECRET_BYTES && key.text === written) return key;
    throw invalidArgument('not a valid cluster key; create one with: flotilla keygen');
  }

  /** What stands in the file, without the end of the line. */
  get text(): string {
    return PREFIX + this.#secret.toString('base64url');
  }

  /** Signs tokens. */
  get tokenKey(): Uint8Array {
    return new Uint8Array(hkdfSync('sha256', this.#secret, 'flotilla', 'tokens', SECRET_BYTES));
  }

  /** The key of the cluster's certificate authority, on P-256: TLS in other languages lacks Ed25519. */
  get authorityKey(): KeyObject {
    // 128 bits more than the order has, so that no scalar is likelier than another: FIPS 186-5, appendix A.2.1.
    const derived = Buffer.from(hkdfSync('sha256', this.#secret, 'flotilla', 'certificate authority', 48));
    const wide = BigInt(`0x${derived.toString('hex')}`);
    const scalar = Buffer.from(((wide % (CURVE_ORDER - 1n)) + 1n).toString(16).padStart(64, '0'), 'hex');
    const pair = createECDH(CURVE);
    pair.setPrivateKey(scalar);
    const point = pair.getPublicKey();
    const textOf = (part: Buffer): string => part.toString('base64url');
    const [x, y] = [textOf(point.subarray(1, 33)), textOf(point.subarray(33))];
    const key = { kty: 'EC', crv: 'P-256', d: textOf(scalar), x, y };
    return createPrivateKey({ key, format: 'jwk' });
  }
}
