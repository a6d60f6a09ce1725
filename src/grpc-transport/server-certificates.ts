import { X509Certificate } from 'node:crypto';
import {
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
  type Server as SecureServer,
  type TlsOptions,
} from 'node:tls';
import { type Identity, NODE_NAME } from './channel-security.ts';

/** TLS 1.2 ciphers with forward secrecy and AEAD, per RFC 9325, section 4.2. All TLS 1.3 ciphers have both. */
const CIPHERS = 'ECDHE+AESGCM:ECDHE+CHACHA20';

/**
 * The certificates that a node's ports present. Callers that request {@link NODE_NAME} through SNI, as nodes and
 * Flotilla clients do, get the one signed by the cluster CA. Others get the operator's certificate, if any.
 */
export class ServerCertificates {
  private readonly authorities: readonly string[];
  private readonly servers = new Set<SecureServer>();
  private ofNode: SecureContext;
  private forOthers: SecureContextOptions;

  /** `authorities` are the CA certificates that sign node certificates, as PEM. */
  constructor(authorities: readonly string[], ofNode: Identity, forOthers = ofNode) {
    this.authorities = authorities;
    this.ofNode = createSecureContext(this.contextOf(ofNode));
    this.forOthers = this.contextOf(forOthers);
  }

  /** The TLS options for a new server. */
  get options(): TlsOptions {
    return {
      ...this.forOthers,
      // Any other name gets the server's default context.
      SNICallback: (name, done) => done(null, name === NODE_NAME ? this.ofNode : undefined),
    };
  }

  /** When the certificate presented to ordinary clients expires. */
  get expiresMs(): number {
    return Date.parse(new X509Certificate(String(this.forOthers.cert)).validTo);
  }

  /** Keeps `server` updated when the certificates are replaced. */
  follow(server: SecureServer): void {
    this.servers.add(server);
    server.once('close', () => this.servers.delete(server));
  }

  /** Replaces the certificates for new connections. Established ones are not affected. */
  replace(ofNode: Identity, forOthers = ofNode): void {
    this.ofNode = createSecureContext(this.contextOf(ofNode));
    this.forOthers = this.contextOf(forOthers);
    for (const server of this.servers) server.setSecureContext(this.forOthers);
  }

  private contextOf({ certificate, key }: Identity): SecureContextOptions {
    return { cert: certificate, key, ca: [...this.authorities], minVersion: 'TLSv1.2', ciphers: CIPHERS };
  }
}
