import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { createRequire } from 'node:module';
import { isIP } from 'node:net';
import type * as Asn1 from '@peculiar/asn1-schema';
import type * as X509 from '@peculiar/asn1-x509';
import { AUTHORITY_NAME, type Identity, NODE_NAME } from '../grpc-transport/index.ts';

const COMMON_NAME = '2.5.4.3';
const ECDSA_WITH_SHA256 = '1.2.840.10045.4.3.2';
const DAY_MS = 24 * 60 * 60 * 1000;
/** Certificates are backdated by this much, so that they are valid immediately despite clock skew. */
const BACKDATE_MS = 2 * DAY_MS;
/** Strict clients reject certificates that are valid for more than 825 days. */
const NODE_DAYS = 820;
const AUTHORITY_BEGIN = new Date('2026-01-01T00:00:00Z');
const AUTHORITY_END = new Date('2049-12-31T23:59:59Z');

/**
 * A cluster's certificate authority. Every holder of the cluster key derives the same key and name, which are all that
 * chain validation uses. Their CA certificates differ only in the signature.
 */
export class CertificateAuthority {
  /** The CA certificate in PEM format. */
  readonly certificate: string;
  private readonly key: KeyObject;

  constructor(key: KeyObject) {
    this.key = key;
    const { x509 } = libraries();
    const publicKey = createPublicKey(key);
    this.certificate = this.issue({
      publicKey,
      name: this.name,
      serialNumber: keyIdentifier(publicKey),
      notBefore: AUTHORITY_BEGIN,
      notAfter: AUTHORITY_END,
      extensions: [
        extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true, pathLenConstraint: 0 }), true),
        extension(
          x509.id_ce_keyUsage,
          new x509.KeyUsage(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign),
          true,
        ),
      ],
    });
  }

  /** Issues a certificate with a new key pair. `hosts` lists the names and IP addresses that it is valid for. */
  issueIdentity(name: string, hosts: readonly string[], now = new Date()): Identity {
    const { x509 } = libraries();
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
    const names = [...new Set([NODE_NAME, ...hosts])].map((host) =>
      isIP(host) === 0 ? new x509.GeneralName({ dNSName: host }) : new x509.GeneralName({ iPAddress: host }),
    );
    const certificate = this.issue({
      publicKey,
      name,
      serialNumber: randomBytes(16),
      notBefore: new Date(now.getTime() - BACKDATE_MS),
      notAfter: new Date(now.getTime() + NODE_DAYS * DAY_MS),
      extensions: [
        extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: false }), true),
        extension(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.digitalSignature), true),
        extension(x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage([x509.id_kp_serverAuth, x509.id_kp_clientAuth])),
        extension(x509.id_ce_subjectAltName, new x509.SubjectAlternativeName(names)),
      ],
    });
    return { certificate, key: String(privateKey.export({ type: 'pkcs8', format: 'pem' })) };
  }

  /** Includes the key id, so that the old and new authorities have distinct names during a key rotation. */
  private get name(): string {
    const identifier = keyIdentifier(createPublicKey(this.key)).toString('hex');
    return `${AUTHORITY_NAME} ${identifier.slice(0, 16)}`;
  }

  private issue(requested: {
    readonly publicKey: KeyObject;
    readonly name: string;
    readonly serialNumber: Uint8Array;
    readonly notBefore: Date;
    readonly notAfter: Date;
    readonly extensions: readonly X509.Extension[];
  }): string {
    const { asn1, x509 } = libraries();
    const { publicKey, name, notBefore, notAfter, extensions } = requested;
    const algorithm = new x509.AlgorithmIdentifier({ algorithm: ECDSA_WITH_SHA256 });
    const authority = new x509.KeyIdentifier(keyIdentifier(createPublicKey(this.key)));
    const serialNumber = Uint8Array.from(requested.serialNumber);
    // Serial numbers must be positive (RFC 5280, section 4.1.2.2).
    serialNumber[0] = ((serialNumber[0] ?? 0) & 0x3f) | 0x40;
    const content = new x509.TBSCertificate({
      version: x509.Version.v3,
      serialNumber: serialNumber.buffer,
      signature: algorithm,
      issuer: nameOf(this.name),
      validity: new x509.Validity({ notBefore, notAfter }),
      subject: nameOf(name),
      subjectPublicKeyInfo: asn1.AsnConvert.parse(spkiOf(publicKey), x509.SubjectPublicKeyInfo),
      extensions: new x509.Extensions([
        ...extensions,
        extension(x509.id_ce_subjectKeyIdentifier, new x509.SubjectKeyIdentifier(keyIdentifier(publicKey))),
        extension(x509.id_ce_authorityKeyIdentifier, new x509.AuthorityKeyIdentifier({ keyIdentifier: authority })),
      ]),
    });
    const signature = sign('sha256', Buffer.from(asn1.AsnConvert.serialize(content)), this.key);
    const certificate = new x509.Certificate({
      tbsCertificate: content,
      signatureAlgorithm: algorithm,
      signatureValue: Uint8Array.from(signature).buffer,
    });
    return new X509Certificate(Buffer.from(asn1.AsnConvert.serialize(certificate))).toString();
  }
}

/** Loaded on first use, so that a node without a cluster key starts faster. */
function libraries(): { readonly asn1: typeof Asn1; readonly x509: typeof X509 } {
  const load = createRequire(import.meta.url);
  return { asn1: load('@peculiar/asn1-schema'), x509: load('@peculiar/asn1-x509') };
}

function nameOf(commonName: string): X509.Name {
  const { x509 } = libraries();
  const value = new x509.AttributeValue({ utf8String: commonName });
  return new x509.Name([
    new x509.RelativeDistinguishedName([new x509.AttributeTypeAndValue({ type: COMMON_NAME, value })]),
  ]);
}

function extension(extnID: string, value: object, critical = false): X509.Extension {
  const { asn1, x509 } = libraries();
  return new x509.Extension({ extnID, critical, extnValue: new asn1.OctetString(asn1.AsnConvert.serialize(value)) });
}

function spkiOf(publicKey: KeyObject): Buffer {
  return publicKey.export({ type: 'spki', format: 'der' });
}

/** RFC 7093, section 2, method 1. */
function keyIdentifier(publicKey: KeyObject): Buffer {
  const { x = '', y = '' } = publicKey.export({ format: 'jwk' });
  const point = Buffer.concat([Buffer.from([4]), Buffer.from(x, 'base64url'), Buffer.from(y, 'base64url')]);
  return createHash('sha256').update(point).digest().subarray(0, 20);
}
