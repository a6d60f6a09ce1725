import { type ChannelInterface, connectivityState, credentials, type Deadline, status } from '@grpc/grpc-js';
import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { ChannelParts } from '../channel-security.ts';
import { errorFromStatus } from '../status.ts';
import { connectionError } from '../transport-errors.ts';
import { CallPipe } from './call-pipe.ts';
import type { LocalServer } from './local-server.ts';

interface LocalRoute {
  /** Used in place of the caller's IP address and port. */
  readonly from: string;
  readonly address: string;
  /** Looks up the server for each call. Returns undefined if it is not running, or the error that calls fail with. */
  readonly target: () => LocalServer | FlotillaError | undefined;
  readonly onFailure?: ((error: FlotillaError) => void) | undefined;
}

/** Makes an `RpcClient` call a server in this process instead of opening a socket. */
export function localChannel(route: LocalRoute): ChannelParts {
  const channelOverride = new LocalChannel(route);
  return { credentials: credentials.createInsecure(), options: { channelOverride } };
}

class LocalChannel implements ChannelInterface {
  private readonly route: LocalRoute;

  constructor(route: LocalRoute) {
    this.route = route;
  }

  createCall(path: string, deadline: Deadline): CallPipe {
    const sentAfterMs = performance.now();
    const call = new CallPipe(Number(deadline), (pipe, metadata) => {
      const server = this.server();
      if (server instanceof FlotillaError) throw server;
      server.accept(pipe, { path, metadata, from: this.route.from, sentAfterMs });
    });
    call.onStatus = (ended) => {
      if (ended.code !== status.OK) this.route.onFailure?.(errorFromStatus(ended, this.route));
    };
    return call;
  }

  getConnectivityState(): connectivityState {
    return this.server() instanceof FlotillaError ? connectivityState.TRANSIENT_FAILURE : connectivityState.READY;
  }

  /** Calls back after a pause even if the state is unchanged, because `RpcClient` checks it again. */
  watchConnectivityState(_: connectivityState, deadline: Deadline, callback: (error?: Error) => void): void {
    const report = (): void => callback(Date.now() < Number(deadline) ? undefined : new Error('deadline exceeded'));
    setTimeout(report, LIMITS.reconnectBackoffMs).unref();
  }

  getTarget(): string {
    return this.route.address;
  }

  getChannelzRef(): ReturnType<ChannelInterface['getChannelzRef']> {
    return { kind: 'channel', id: 0, name: this.route.address } as ReturnType<ChannelInterface['getChannelzRef']>;
  }

  close(): void {
    // There is no connection to release, and open calls continue as they do on a real channel.
  }

  private server(): LocalServer | FlotillaError {
    const server = this.route.target();
    if (server instanceof FlotillaError || server?.isClosed === false) return server;
    // Peers treat CONNECTION_REFUSED as proof that a node is down, and start an election early.
    return connectionError(this.route.address, 'the node is stopped (ECONNREFUSED)', { reason: 'CONNECTION_REFUSED' });
  }
}
