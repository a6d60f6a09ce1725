import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  sign,
  verify,
} from 'node:crypto';
import { LIMITS, present, type Voucher, type VoucherClaim } from '../../base/index.ts';
import type * as proto from '../protobuf/proto.ts';

/** The sizes of an Ed25519 public key and signature (RFC 8032). */
export const PUBLIC_KEY_BYTES = 32;
export const SIGNATURE_BYTES = 64;

const CURVE = { kty: 'OKP', crv: 'Ed25519' } as const;

/**
 * The Ed25519 key pair of a node's data directory. The instance id is the fingerprint of the public key and is not
 * secret. Only the directory has the private key, so only that node can prove that it is the member listed in the log.
 */
export class NodeKey {
  readonly publicKey: Uint8Array;
  /**
   * The private and public keys in base64url. Anyone who has them can act as this node, so they must not leave the data
   * directory.
   */
  readonly secret: string;
  /** 32 hexadecimal digits. */
  readonly instance: string;
  private readonly key: KeyObject;

  private constructor(key: KeyObject) {
    const { d, x } = key.export({ format: 'jwk' });
    this.key = key;
    this.secret = `${present(d, 'missing private key')}.${present(x, 'missing public key')}`;
    this.publicKey = Buffer.from(present(x, 'missing public key'), 'base64url');
    this.instance = instanceOf(this.publicKey);
  }

  static generate(): NodeKey {
    return new NodeKey(generateKeyPairSync('ed25519').privateKey);
  }

  static fromSecret(secret: string): NodeKey {
    const [d = '', x = ''] = secret.split('.');
    return new NodeKey(createPrivateKey({ key: { ...CURVE, d, x }, format: 'jwk' }));
  }

  sign(text: string): Uint8Array {
    return sign(null, Buffer.from(text), this.key);
  }
}

/** Derives an instance id: the first 32 hexadecimal digits of the public key's SHA-256. */
export function instanceOf(publicKey: Uint8Array): string {
  return createHash('sha256').update(publicKey).digest('hex').slice(0, 32);
}

/** Verifies a signature of `text`. Returns false if the key or signature has the wrong length. */
export function isSignedBy(publicKey: Uint8Array, text: string, signature: Uint8Array): boolean {
  if (publicKey.byteLength !== PUBLIC_KEY_BYTES || signature.byteLength !== SIGNATURE_BYTES) return false;
  const key = createPublicKey({ key: { ...CURVE, x: Buffer.from(publicKey).toString('base64url') }, format: 'jwk' });
  return verify(null, Buffer.from(text), key, signature);
}

export function vouch(key: NodeKey, clusterId: string, claim: VoucherClaim): Voucher {
  return {
    ...claim,
    by: key.publicKey.toBase64(),
    signature: Buffer.from(key.sign(signedText(clusterId, claim))).toString('base64'),
  };
}

/**
 * Finds a valid voucher for `claimed`. It must be signed by a `trusted` instance, or by one that has a valid voucher
 * earlier in the list. Returns undefined if there is none.
 */
export function findVoucher(
  vouchers: readonly Voucher[],
  claimed: { readonly actor: number; readonly instance: string },
  { clusterId, trusted }: { readonly clusterId: string; readonly trusted: Iterable<string> },
): Voucher | undefined {
  const instances = new Set(trusted);
  let found: Voucher | undefined;
  for (const voucher of vouchers.slice(0, LIMITS.vouchers)) {
    const by = Buffer.from(voucher.by, 'base64');
    if (!instances.has(instanceOf(by))) continue;
    if (!isSignedBy(by, signedText(clusterId, voucher), Buffer.from(voucher.signature, 'base64'))) continue;
    instances.add(voucher.instance);
    if (voucher.actor === claimed.actor && voucher.instance === claimed.instance) found = voucher;
  }
  return found;
}

function signedText(clusterId: string, { actor, instance, index }: VoucherClaim): string {
  return ['flotilla voucher 1', clusterId, actor, instance, index].join('\n');
}

export function voucherToProto({ actor, instance, index, by, signature }: Voucher): proto.Voucher {
  return {
    actorId: actor,
    instanceId: instance,
    index,
    by: Buffer.from(by, 'base64'),
    signature: Buffer.from(signature, 'base64'),
  };
}

export function voucherFromProto({ actorId, instanceId, index, by, signature }: proto.Voucher): Voucher {
  return {
    actor: actorId,
    instance: instanceId,
    index,
    by: by.toBase64(),
    signature: signature.toBase64(),
  };
}
