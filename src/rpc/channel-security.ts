import { X509Certificate } from 'node:crypto';
import { type ChannelCredentials, type ChannelOptions, credentials } from '@grpc/grpc-js';
import { invalidArgument, messageOf, present } from '../base/index.js';
import { withoutAddressAsServerName } from './grpc-internals/server-name.js';

/**
 * The name that stands in the certificate of every node, whatever its address is. A cluster's authority vouches for its
 * nodes alone, and no public one does for a name below "internal".
 */
export const NODE_NAME = 'node.flotilla.internal';

/** What the name of every cluster's authority begins with. */
export const AUTHORITY_NAME = 'Flotilla cluster authority';

/** A certificate and its private key, each as PEM. */
export interface Identity {
  readonly certificate: string;
  readonly key: string;
}

export interface ChannelSecurityOptions {
  /** Certificates of the authorities that vouch for the nodes, as PEM; none: those that Node.js knows. */
  readonly authorities?: readonly string[] | undefined;
  /** What the caller shows of itself. */
  readonly identity?: Identity | undefined;
  /** An API key or a token, which goes out with every call. */
  readonly apiKey?: string | undefined;
}

/**
 * How connections are encrypted, and as whom they call. The types of our client lead here, and name no package: what
 * grpc-js needs of it is found by {@link channelPartsOf}.
 */
export interface ChannelSecurity {
  /** Every call sends them. */
  readonly headers: Readonly<Record<string, string>>;
  /** @internal Replaces the network, for a store or test cluster in this process. */
  readonly route?: (address: string) => ChannelParts;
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

/** Plain connections, over which nobody says who it is. */
export const NO_SECURITY = withParts({ headers: {} }, { credentials: credentials.createInsecure(), options: {} });

/** Encrypted connections. Throws INVALID_ARGUMENT where a certificate or key is none. */
export function channelSecurity({ authorities = [], identity, apiKey }: ChannelSecurityOptions): ChannelSecurity {
  const bytesOf = (pem = ''): Buffer | null => (pem === '' ? null : Buffer.from(pem));
  const roots = bytesOf(authorities.join('\n'));
  // A node of the cluster proves to be one whatever the name or address is by which it was dialled.
  const options = authorities.some(isClusterAuthority) ? { 'grpc.ssl_target_name_override': NODE_NAME } : {};
  const headers: Record<string, string> = apiKey === undefined ? {} : { authorization: `Bearer ${apiKey}` };
  try {
    const secure = credentials.createSsl(roots, bytesOf(identity?.key), bytesOf(identity?.certificate));
    return withParts({ headers }, { credentials: withoutAddressAsServerName(secure), options });
  } catch (cause) {
    throw invalidArgument(`the certificates can't be used: ${messageOf(cause)}`, { cause });
  }
}

/** Connections that are dialled with it from now on are secured so. Throws as {@link channelSecurity} does. */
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
