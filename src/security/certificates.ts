import { createHash, createPublicKey, generateKeyPairSync, type KeyObject, randomBytes, sign } from 'node:crypto';
import { isIP } from 'node:net';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import {
  AlgorithmIdentifier,
  AttributeTypeAndValue,
  AttributeValue,
  AuthorityKeyIdentifier,
  BasicConstraints,
  Certificate,
  ExtendedKeyUsage,
  Extension,
  Extensions,
  GeneralName,
  id_ce_authorityKeyIdentifier,
  id_ce_basicConstraints,
  id_ce_extKeyUsage,
  id_ce_keyUsage,
  id_ce_subjectAltName,
  id_ce_subjectKeyIdentifier,
  id_kp_clientAuth,
  id_kp_serverAuth,
  KeyIdentifier,
  KeyUsage,
  KeyUsageFlags,
  Name,
  RelativeDistinguishedName,
  SubjectAlternativeName,
  SubjectKeyIdentifier,
  SubjectPublicKeyInfo,
  TBSCertificate,
  Validity,
  Version,
} from '@peculiar/asn1-x509';
import { AUTHORITY_NAME, type Identity, NODE_NAME } from '../rpc/index.js';

const COMMON_NAME = '2.5.4.3';
const ECDSA_WITH_SHA256 = '1.2.840.10045.4.3.2';
const DAY_MS = 24 * 60 * 60 * 1000;
/** Clocks differ, and a certificate is needed at once. */
const AHEAD_MS = 2 * DAY_MS;
/** What strict clients take at most: 825 days. */
const NODE_DAYS = 820;
const AUTHORITY_BEGIN = new Date('2026-01-01T00:00:00Z');
const AUTHORITY_END = new Date('2049-12-31T23:59:59Z');

/**
 * The certificate authority of a cluster. Whoever has the cluster's key makes the same one: its key and name are what
 * counts when a chain is checked, and its certificate differs in nothing but the signature.
 */
export class CertificateAuthority {
  /** PEM. */
  readonly certificate: string;
  private readonly key: KeyObject;

  constructor(key: KeyObject) {
    this.key = key;
    const publicKey = createPublicKey(key);
    this.certificate = this.issue({
      publicKey,
      name: this.name,
      serialNumber: keyIdentifier(publicKey),
      notBefore: AUTHORITY_BEGIN,
      notAfter: AUTHORITY_END,
      extensions: [
        extension(id_ce_basicConstraints, new BasicConstraints({ cA: true, pathLenConstraint: 0 }), true),
        extension(id_ce_keyUsage, new KeyUsage(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign), true),
      ],
    });
  }

  /** Makes a process of this cluster an identity, with a new key. `hosts`: by which names and IPs it is dialled. */
  identify(name: string, hosts: readonly string[], now = new Date()): Identity {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
    const names = [...new Set([NODE_NAME, ...hosts])].map((host) =>
      isIP(host) === 0 ? new GeneralName({ dNSName: host }) : new GeneralName({ iPAddress: host }),
    );
    const certificate = this.issue({
      publicKey,
      name,
      serialNumber: randomBytes(16),
      notBefore: new Date(now.getTime() - AHEAD_MS),
      notAfter: new Date(now.getTime() + NODE_DAYS * DAY_MS),
      extensions: [
        extension(id_ce_basicConstraints, new BasicConstraints({ cA: false }), true),
        extension(id_ce_keyUsage, new KeyUsage(KeyUsageFlags.digitalSignature), true),
        extension(id_ce_extKeyUsage, new ExtendedKeyUsage([id_kp_serverAuth, id_kp_clientAuth])),
        extension(id_ce_subjectAltName, new SubjectAlternativeName(names)),
      ],
    });
    return { certificate, key: String(privateKey.export({ type: 'pkcs8', format: 'pem' })) };
  }

  /** Two keys of a cluster, while one takes the place of the other, have authorities that are told apart. */
  private get name(): string {
    const identifier = keyIdentifier(createPublicKey(this.key)).toString('hex');
    return `${AUTHORITY_NAME} ${identifier.slice(0, 16)}`;
  }

  private issue(asked: {
    readonly publicKey: KeyObject;
    readonly name: string;
    readonly serialNumber: Uint8Array;
    readonly notBefore: Date;
    readonly notAfter: Date;
    readonly extensions: readonly Extension[];
  }): string {
    const { publicKey, name, notBefore, notAfter, extensions } = asked;
    const algorithm = new AlgorithmIdentifier({ algorithm: ECDSA_WITH_SHA256 });
    const authority = new KeyIdentifier(keyIdentifier(createPublicKey(this.key)));
    const serialNumber = Uint8Array.from(asked.serialNumber);
    // A number above zero: RFC 5280, section 4.1.2.2.
    serialNumber[0] = ((serialNumber[0] ?? 0) & 0x3f) | 0x40;
    const content = new TBSCertificate({
      version: Version.v3,
      serialNumber: serialNumber.buffer,
      signature: algorithm,
      issuer: nameOf(this.name),
      validity: new Validity({ notBefore, notAfter }),
      subject: nameOf(name),
      subjectPublicKeyInfo: AsnConvert.parse(spkiOf(publicKey), SubjectPublicKeyInfo),
      extensions: new Extensions([
        ...extensions,
        extension(id_ce_subjectKeyIdentifier, new SubjectKeyIdentifier(keyIdentifier(publicKey))),
        extension(id_ce_authorityKeyIdentifier, new AuthorityKeyIdentifier({ keyIdentifier: authority })),
      ]),
    });
    const signature = sign('sha256', Buffer.from(AsnConvert.serialize(content)), this.key);
    const certificate = new Certificate({
      tbsCertificate: content,
      signatureAlgorithm: algorithm,
      signatureValue: Uint8Array.from(signature).buffer,
    });
    return pemOf(AsnConvert.serialize(certificate));
  }
}

function nameOf(commonName: string): Name {
  const value = new AttributeValue({ utf8String: commonName });
  return new Name([new RelativeDistinguishedName([new AttributeTypeAndValue({ type: COMMON_NAME, value })])]);
}

function extension(extnID: string, value: object, critical = false): Extension {
  return new Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });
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

function pemOf(der: ArrayBuffer): string {
  const lines =
    Buffer.from(der)
      .toString('base64')
      .match(/.{1,64}/g) ?? [];
  return ['-----BEGIN CERTIFICATE-----', ...lines, '-----END CERTIFICATE-----', ''].join('\n');
}
