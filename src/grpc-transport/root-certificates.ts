/** Finds root certificates in the environment and on servers, and identifies them by fingerprint. */
import { createHash, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { connect, type DetailedPeerCertificate } from 'node:tls';
import { LIMITS } from '../base/index.ts';
import { nameLookups } from '../blocking-io/index.ts';

const CHAIN_LENGTH_MAX = 8;

/** The roots of both variables, if both are set. Left to itself, grpc-js would then ignore NODE_EXTRA_CA_CERTS. */
export function environmentRoots(): string | undefined {
  const { GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: defaults, NODE_EXTRA_CA_CERTS: extra } = process.env;
  if (!defaults || !extra || defaults === extra) return undefined;
  try {
    return [defaults, extra].map((path) => readFileSync(path, 'utf8')).join('\n');
  } catch {
    // Node.js and grpc-js each report their own unreadable file.
    return undefined;
  }
}

/**
 * Returns the SHA-256 hash of each certificate's public key. A hash of the whole certificate would not do, because each
 * node signs its own copy of the cluster's CA certificate.
 */
export function fingerprintsOf(pem: string): string[] {
  return (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map((certificate) => {
    const key = new X509Certificate(certificate).publicKey.export({ type: 'spki', format: 'der' });
    return createHash('sha256').update(key).digest('hex');
  });
}

/**
 * Returns the self-signed certificate, as PEM, that ends the chain that a server presents for `name`. This proves
 * nothing about the server, because anyone can present a public certificate. The connection carries no data.
 */
export async function fetchRoot(
  { host, port }: { readonly host: string; readonly port: number },
  name: string,
  signal?: AbortSignal,
): Promise<string | undefined> {
  signal?.throwIfAborted();
  const servername = isIP(name) === 0 ? name : '';
  const ended = new AbortController();
  const lookup = nameLookups.forSocket(ended.signal);
  const socket = connect({ host, port, lookup, servername, ALPNProtocols: ['h2'], rejectUnauthorized: false });
  const stop = (): void => void socket.destroy();
  const timer = setTimeout(stop, LIMITS.tlsHandshakeMs).unref();
  signal?.addEventListener('abort', stop);
  try {
    await new Promise((resolve, reject) => {
      socket.once('secureConnect', resolve).on('error', reject);
      socket.once('close', () => reject(new Error('the TLS handshake did not finish')));
    });
    return rootOf(socket.getPeerCertificate(true));
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', stop);
    stop();
    ended.abort();
  }
}

function rootOf(leaf: DetailedPeerCertificate): string | undefined {
  let link: Partial<DetailedPeerCertificate> | undefined = leaf;
  for (let depth = 0; link?.raw !== undefined && depth < CHAIN_LENGTH_MAX; depth++) {
    const certificate = new X509Certificate(link.raw);
    // A fingerprint covers only the key. This signature shows that the key's owner wrote the other fields.
    if (certificate.verify(certificate.publicKey)) return certificate.toString();
    link = link.issuerCertificate;
  }
  return undefined;
}
