import { isIP } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import type { ChannelCredentials } from '@grpc/grpc-js';

/**
 * grpc-js sends the dialled host as the TLS server name even if it is an IP address, which RFC 6066 forbids and recent
 * Node.js versions refuse. Without a server name, Node.js checks the certificate against `host`, the same address.
 */
export function withoutAddressAsServerName(credentials: ChannelCredentials): ChannelCredentials {
  const create = credentials._createSecureConnector.bind(credentials);
  credentials._createSecureConnector = (...parameters) => {
    const connector = create(...parameters);
    const { connectionOptions: options } = connector as { connectionOptions?: ConnectionOptions };
    if (options?.servername !== undefined && isIP(options.servername) !== 0) options.servername = '';
    return connector;
  };
  return credentials;
}
