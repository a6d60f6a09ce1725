import { createSecureContext } from 'node:tls';
import { type ChannelCredentials, type ChannelOptions, credentials } from '@grpc/grpc-js';

/** A TCP connection that waits for its TLS handshake. */
export interface DialledServer {
  /** The IP address. */
  readonly host: string;
  readonly port: number;
  /** The host as the application specified it. */
  readonly name: string;
  readonly closed: AbortSignal;
}

type Choose = (server: DialledServer) => Promise<{ credentials: ChannelCredentials; options: ChannelOptions }>;

/** TLS credentials that are chosen for each connection. grpc-js sends nothing until its connector has resolved. */
export function deferredCredentials(choose: Choose): ChannelCredentials {
  const deferred = credentials.createFromSecureContext(createSecureContext());
  const create = deferred._createSecureConnector.bind(deferred);
  deferred._createSecureConnector = (target, options, callCredentials) => {
    const connector = create(target, options, callCredentials);
    const name = target.path.replace(/^\[|\]?:\d+$/g, '');
    connector.connect = async (socket) => {
      const closed = new AbortController();
      const onClosed = (): void => closed.abort(new Error('the connection closed before the TLS handshake'));
      // grpc-js has no error listener on the socket at this point.
      socket.on('error', onClosed).once('close', onClosed);
      const { remoteAddress: host, remotePort: port } = socket;
      if (host === undefined || port === undefined) throw new Error('the server reset the connection');
      const chosen = await choose({ host, port, name, closed: closed.signal });
      closed.signal.throwIfAborted();
      return await chosen.credentials._createSecureConnector(target, { ...options, ...chosen.options }).connect(socket);
    };
    return connector;
  };
  return deferred;
}
