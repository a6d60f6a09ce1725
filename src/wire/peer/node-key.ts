import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  sign,
  verify,
} from 'node:crypto';
import { LIMITS, present, type Voucher, type VoucherClaim } from '../../base/index.js';
import type * as proto from '../protobuf/proto.js';

/** Bytes of an Ed25519 public key, and of a signature (RFC 8032). */
export const PUBLIC_KEY_BYTES = 32;
export const SIGNATURE_BYTES = 64;

const CURVE = { kty: 'OKP', crv: 'Ed25519' } as const;

/**
 * The key pair of one node's data directory (Ed25519). Everyone may know a node's instance id, which is the fingerprint
 * of its public key; only the directory has the private key. So a node can show that it is the member that the log
 * names, and no one else can.
 */
export class NodeKey {
  readonly publicKey: Uint8Array;
  /**
   * A process that has it is this node: it stays in the data directory. The private key and the public one, base64url.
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

/** The id of the data directory that has this key: half of the SHA-256 of its public part, 32 hexadecimal digits. */
export function instanceOf(publicKey: Uint8Array): string {
  return createHash('sha256').update(publicKey).digest('hex').slice(0, 32);
}

/** Whether the holder of `publicKey` has signed `text`. False, too, where these are no key and no signature. */
export function isSignedBy(publicKey: Uint8Array, text: string, signature: Uint8Array): boolean {
  if (publicKey.byteLength !== PUBLIC_KEY_BYTES || signature.byteLength !== SIGNATURE_BYTES) return false;
  const key = createPublicKey({ key: { ...CURVE, x: Buffer.from(publicKey).toString('base64url') }, format: 'jwk' });
  return verify(null, Buffer.from(text), key, signature);
}

export function vouch(key: NodeKey, clusterId: string, claim: VoucherClaim): Voucher {
  return {
    ...claim,
    by: Buffer.from(key.publicKey).toString('base64'),
    signature: Buffer.from(key.sign(signedText(clusterId, claim))).toString('base64'),
  };
}

/**
 * The voucher by which `claimed` is a member of the cluster for a node that knows `trusted` as members: signed by one
 * of these, or by one that has such a voucher before it in the list. Undefined where there is none.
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
    by: Buffer.from(by).toString('base64'),
    signature: Buffer.from(signature).toString('base64'),
  };
}
