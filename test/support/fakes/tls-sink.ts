import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import type { Identity } from '../../../src/grpc-transport/index.ts';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';

/** Starts a TLS server on loopback that counts the bytes that it receives after handshakes. */
export async function startTlsSink({ certificate, key }: Identity) {
  let bytes = 0;
  const server = createServer({ cert: certificate, key, ALPNProtocols: ['h2'] }, (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (data) => {
      bytes += data.length;
      socket.destroy();
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { address, bytes: () => bytes, close: () => once(server.close(), 'close') };
}

/** Certificate chains that `ca` did not sign. `genuine` is an identity that it did sign. */
export function foreignChains(ca: string, genuine: Identity): Identity[] {
  const other = new CertificateAuthority(ClusterKey.generate().authorityKey);
  const { certificate, key } = other.issueIdentity('node', ['127.0.0.1']);
  // It names the CA as its issuer, so that only its signature reveals it.
  const misSigned = Buffer.from(new X509Certificate(genuine.certificate).raw);
  misSigned.writeUInt8(misSigned.readUInt8(misSigned.length - 1) ^ 1, misSigned.length - 1);
  return [
    { certificate: certificate + other.certificate, key },
    { certificate: certificate + ca, key },
    { certificate: certificate + other.certificate + ca, key },
    { certificate: String(new X509Certificate(misSigned)) + ca, key: genuine.key },
  ];
}
