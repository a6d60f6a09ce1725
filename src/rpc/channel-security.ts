import { X509Certificate } from 'node:crypto';
import { type ChannelCredentials, type ChannelOptions, credentials } from '@grpc/grpc-js';
import { type FlotillaError, invalidArgument, messageOf, present } from '../base/index.js';
import { withoutAddressAsServerName } from './grpc-internals/server-name.js';

/**
 * The name in every node's certificate, regardless of its address. A cluster's CA signs only for its own nodes, and no
 * public CA issues certificates under ".internal".
 */
export const NODE_NAME = 'node.flotilla.internal';

/** The common name prefix of every cluster CA. */
export const AUTHORITY_NAME = 'Flotilla cluster authority';

/** A certificate and its private key, each as PEM. */
export interface Identity {
  readonly certificate: string;
  readonly key: string;
}

export interface ChannelSecurityOptions {
  /** Trusted CA certificates, as PEM. If empty, the root certificates of Node.js are used. */
  readonly authorities?: readonly string[] | undefined;
  /** The client certificate and key. */
  readonly identity?: Identity | undefined;
  /** An API key or token, sent with every call. */
  readonly apiKey?: string | undefined;
}

/**
 * The TLS settings and credentials of connections. The client's public types refer to this, so it must not mention
 * grpc-js types. {@link channelPartsOf} returns the grpc-js objects.
 */
export interface ChannelSecurity {
  /** Headers sent with every call. */
  readonly headers: Readonly<Record<string, string>>;
  /** @internal Set if TLS is used without a CA certificate of the caller's choice. */
  readonly usesDefaultRoots?: true;
  /** @internal Replaces the network, for a store or test cluster in this process. */
  readonly route?: (address: string) => ChannelParts;
  /** @internal Notified when a call within a session fails, which `route` cannot see. */
  readonly onFailure?: (error: FlotillaError) => void;
  /** @internal The projection batches that are running. A test cluster waits for them before it skips time. */
  readonly runningBatches?: Set<object>;
}

/** The key of a private client option that holds a routing {@link ChannelSecurity}. It is the same in all bundles. */
export const ROUTED_CHANNEL = Symbol.for('flotilla.routedChannel');

export interface ChannelParts {
  readonly credentials: ChannelCredentials;
  readonly options: ChannelOptions;
}

const PARTS = new WeakMap<ChannelSecurity, ChannelParts>();

export function channelPartsOf(security: ChannelSecurity): ChannelParts {
  return present(PARTS.get(security), 'unrecognized channel security object');
}

function withParts(security: ChannelSecurity, parts: ChannelParts): ChannelSecurity {
  PARTS.set(security, parts);
  return security;
}

/** Plaintext connections without authentication. */
export const NO_SECURITY = withParts({ headers: {} }, { credentials: credentials.createInsecure(), options: {} });

/** Creates settings for TLS connections. Throws INVALID_ARGUMENT if a certificate or key is invalid. */
export function channelSecurity({ authorities = [], identity, apiKey }: ChannelSecurityOptions): ChannelSecurity {
  const bytesOf = (pem = ''): Buffer | null => (pem === '' ? null : Buffer.from(pem));
  const roots = bytesOf(authorities.join('\n'));
  // Verify the fixed node name, so that a node can be dialed by any name or address.
  const options = authorities.some(isClusterAuthority) ? { 'grpc.ssl_target_name_override': NODE_NAME } : {};
  const headers: Record<string, string> = apiKey === undefined ? {} : { authorization: `Bearer ${apiKey}` };
  try {
    const secure = credentials.createSsl(roots, bytesOf(identity?.key), bytesOf(identity?.certificate));
    const security = roots === null ? ({ headers, usesDefaultRoots: true } as const) : { headers };
    // Keeps the credential out of the output if an application logs or serializes its client.
    Object.defineProperty(security, 'headers', { enumerable: false });
    return withParts(security, { credentials: withoutAddressAsServerName(secure), options });
  } catch (cause) {
    throw invalidArgument(`the certificates can't be used: ${messageOf(cause)}`, { cause });
  }
}

/** Replaces the certificates that `security` uses for new connections. Throws like {@link channelSecurity}. */
export function renewChannelSecurity(security: ChannelSecurity, options: ChannelSecurityOptions): void {
  PARTS.set(security, channelPartsOf(channelSecurity(options)));
}

function isClusterAuthority(pem: string): boolean {
  try {
    return new X509Certificate(pem).subject.startsWith(`CN=${AUTHORITY_NAME}`);
  } catch (cause) {
    throw invalidArgument(`the CA certificate is invalid: ${messageOf(cause)}`, { cause });
  }
}
