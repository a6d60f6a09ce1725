import { X509Certificate } from 'node:crypto';
import {
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
  type Server as SecureServer,
  type TlsOptions,
} from 'node:tls';
import { type Identity, NODE_NAME } from './channel-security.js';

/** For TLS 1.2: forward secrecy and authenticated encryption, as RFC 9325, section 4.2, asks. TLS 1.3 has no others. */
const CIPHERS = 'ECDHE+AESGCM:ECDHE+CHACHA20';

/**
 * What the ports of a node show when a connection begins. Whoever asks for {@link NODE_NAME}, as nodes and our clients
 * do, gets the certificate of the cluster's authority; others get the operator's own one, where there is one.
 */
export class ServerCertificates {
  private readonly authorities: readonly string[];
  private readonly servers = new Set<SecureServer>();
  private ofNode: SecureContext;
  private forOthers: SecureContextOptions;

  /** `authorities`: PEM; of them the certificates are that nodes show. */
  constructor(authorities: readonly string[], ofNode: Identity, forOthers = ofNode) {
    this.authorities = authorities;
    this.ofNode = createSecureContext(this.contextOf(ofNode));
    this.forOthers = this.contextOf(forOthers);
  }

  /** What a server begins with. */
  get options(): TlsOptions {
    return {
      ...this.forOthers,
      // Without a context of its own a name gets the server's.
      SNICallback: (name, done) => done(null, name === NODE_NAME ? this.ofNode : undefined),
    };
  }

  /** When the certificate presented to ordinary clients expires. */
  get expiresMs(): number {
    return Date.parse(new X509Certificate(String(this.forOthers.cert)).validTo);
  }

  /** The server shows the newest certificates from now on. */
  follow(server: SecureServer): void {
    this.servers.add(server);
    server.once('close', () => this.servers.delete(server));
  }

  /** For connections that begin from now on; those that stand stay. */
  replace(ofNode: Identity, forOthers = ofNode): void {
    this.ofNode = createSecureContext(this.contextOf(ofNode));
    this.forOthers = this.contextOf(forOthers);
    for (const server of this.servers) server.setSecureContext(this.forOthers);
  }

  private contextOf({ certificate, key }: Identity): SecureContextOptions {
    return { cert: certificate, key, ca: [...this.authorities], minVersion: 'TLSv1.2', ciphers: CIPHERS };
  }
}
